# The tarball as an RPM; build.sh defines the skein_* macros.
# rpm deletes a version's files while its processes still drain, so the programs run from hard links
# that install.sh makes and removes.
%global folder /opt/skein/rpm/%{skein_id}
# Formats that rpm 4.14 accepts, also in FIPS mode.
%global _binary_payload w6.gzdio
%global _binary_filedigest_algorithm 8
%global _build_id_links none
%global _buildhost localhost
%global __os_install_post %{nil}
%global debug_package %{nil}

Name: skein
Version: %{skein_version}
Release: %{skein_release}
Summary: Clustered HTTP, TLS, TCP and UDP router
License: See /opt/skein/current/LIBRARIES.txt and /opt/skein/current/licenses
AutoReqProv: no
Requires: ca-certificates
Requires(post): coreutils grep /usr/bin/flock /usr/sbin/useradd
Requires(preun): coreutils grep
%include %{_topdir}/provides

%description
Skein is a reverse proxy and load balancer whose nodes share their
configuration by gossip. This package contains skeind, skeinctl and
skein-kube, with their own copies of glibc, OpenSSL and other libraries.

%install
mkdir -p %{buildroot}/opt/skein/rpm
cp -a %{skein_tree} %{buildroot}%{folder}
cp -a %{skein_tree}/host/usr %{buildroot}/

%post
%{folder}/install.sh --rpm

%preun
[ "$1" != 0 ] || %{folder}/install.sh --rpm --uninstall

%postun
[ ! -d /run/systemd/system ] || systemctl daemon-reload || true

%files -f %{skein_tree}/host-files
/opt/skein
%dir /usr/share/skein
