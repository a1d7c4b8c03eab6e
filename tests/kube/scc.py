"""A model of OpenShift's admission of pods by SecurityContextConstraints, for the fields that the chart sets.

STOCK has the facts of three SCCs that OpenShift installs. Of the fields that objections() reads, one that is left
out is false or empty.
"""

import copy

FIRST_ID = 1000680000  # of the namespace's range of users and groups
SAFE_SYSCTLS = {"net.ipv4.ip_unprivileged_port_start"}
_RESTRICTED = {
    "allowedCapabilities": ["NET_BIND_SERVICE"], "requiredDropCapabilities": ["ALL"],
    "runAsUser": {"type": "MustRunAsRange"}, "fsGroup": {"type": "MustRunAs"}, "seccompProfiles": ["runtime/default"],
    "volumes": ["configMap", "csi", "downwardAPI", "emptyDir", "ephemeral", "image", "persistentVolumeClaim",
                "projected", "secret"]}
STOCK = {
    "restricted-v2": _RESTRICTED,
    "hostnetwork-v2": {**_RESTRICTED, "allowHostNetwork": True, "allowHostPorts": True},
    "privileged": {
        **dict.fromkeys(["allowHostNetwork", "allowHostPorts", "allowHostPID", "allowHostIPC",
                         "allowPrivilegeEscalation", "allowPrivilegedContainer"], True),
        **dict.fromkeys(["allowedCapabilities", "allowedUnsafeSysctls", "seccompProfiles", "volumes"], ["*"]),
        **dict.fromkeys(["runAsUser", "fsGroup"], {"type": "RunAsAny"})},
}


def objections(constraints, pod):
    """The names of the SCC's fields that refuse this pod spec."""
    def allows(field, wanted):
        return "*" in constraints.get(field, []) or set(wanted) <= set(constraints.get(field, []))

    def in_range(field, value, size):
        return constraints[field]["type"] == "RunAsAny" or value is None or FIRST_ID <= value < FIRST_ID + size

    shared = pod["securityContext"]
    checks = [
        ("fsGroup", in_range("fsGroup", shared.get("fsGroup"), 1)),
        ("volumes", allows("volumes", {key for volume in pod.get("volumes", []) for key in volume} - {"name"})),
        ("allowedUnsafeSysctls",
         allows("allowedUnsafeSysctls", {item["name"] for item in shared.get("sysctls", [])} - SAFE_SYSCTLS))]
    needs = [(f"allowHost{name}", pod.get(f"host{name}")) for name in ("Network", "PID", "IPC")]
    for container in pod.get("initContainers", []) + pod["containers"]:
        security = {**shared, **container["securityContext"]}
        capabilities, profile = security["capabilities"], security["seccompProfile"]["type"]
        checks += [
            ("runAsUser", in_range("runAsUser", security.get("runAsUser"), 10000)),
            ("allowedCapabilities", allows("allowedCapabilities", capabilities.get("add", []))),
            ("seccompProfiles", allows("seccompProfiles", [profile.replace("RuntimeDefault", "runtime/default")])),
            ("readOnlyRootFilesystem",
             not constraints.get("readOnlyRootFilesystem") or security.get("readOnlyRootFilesystem", True))]
        needs += [
            ("allowPrivilegeEscalation", security.get("allowPrivilegeEscalation")),
            ("allowPrivilegedContainer", security.get("privileged")),
            # On the host network, each declared port becomes a host port.
            ("allowHostPorts", any(pod.get("hostNetwork") or "hostPort" in p for p in container.get("ports", [])))]
    return ({field for field, passes in checks if not passes} |
            {field for field, needed in needs if needed and not constraints.get(field)})


def usable(account, release):
    """The SCCs that a service account may use, by name. release: the objects of its namespace, and further SCCs."""
    def of_kind(kind):
        return {item["metadata"]["name"]: item for item in release if item["kind"] == kind}

    names = {"restricted-v2"}
    for binding in of_kind("RoleBinding").values():
        if any(subject["name"] == account for subject in binding["subjects"]):
            for rule in of_kind("Role")[binding["roleRef"]["name"]]["rules"]:
                if (rule["apiGroups"], rule["resources"], rule["verbs"]) == (
                        ["security.openshift.io"], ["securitycontextconstraints"], ["use"]):
                    names.update(rule["resourceNames"])
    known = {**STOCK, **of_kind("SecurityContextConstraints")}
    return {name: known[name] for name in names}


def admit(workload, release):
    """Returns the SCC that the workload's pods require, and a copy of it with the user and group that they get."""
    workload = copy.deepcopy(workload)
    template = workload["spec"]["template"]
    name = template["metadata"]["annotations"]["openshift.io/required-scc"]
    constraints = usable(template["spec"]["serviceAccountName"], release)[name]
    assert not objections(constraints, template["spec"]), objections(constraints, template["spec"])
    for field in ("runAsUser", "fsGroup"):
        if constraints[field]["type"] != "RunAsAny":
            template["spec"]["securityContext"].setdefault(field, FIRST_ID)
    return name, workload
