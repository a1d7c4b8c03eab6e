# Installs, extends and upgrades the cluster of the group "skein"; docs/guides/ansible.md describes it.
#
#   ansible-playbook -i inventory.yaml skein.yaml -e skein_package=/path/to/skein.deb

- name: Inspect the cluster
  hosts: skein
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars: &shared
    # Without pipelining, Ansible writes a task's arguments, and with them the key, to a local file.
    ansible_pipelining: true
    ansible_ssh_pipelining: true
    skein_script: "{{ lookup('ansible.builtin.file', 'node_state.py') }}"
    skein_checksum: "{{ skein_file.stat.checksum }}"
    skein_seconds: "{{ skein_timeout | default(60) }}"
    skein_states: "{{ groups.skein | map('extract', hostvars, 'skein_state') | list }}"
    skein_ready: "{{ skein_states | selectattr('ready') | list }}"
    skein_upgrades: "{{ skein_state.configured and not skein_state.current }}"
  tasks:
    - name: Read the package
      ansible.builtin.stat:
        path: "{{ skein_package | mandatory | realpath }}"
        checksum_algorithm: sha256
      delegate_to: localhost
      become: false
      run_once: true
      register: skein_file

    - name: Check the options
      ansible.builtin.assert:
        that:
          - skein_file.stat.isreg | default(false)
          - not lookup('ansible.builtin.config', 'DEFAULT_KEEP_REMOTE_FILES')
        fail_msg: skein_package must name a .deb file, and ANSIBLE_KEEP_REMOTE_FILES must be off.
        quiet: true
      run_once: true

    # --limit does not apply here, and an unreachable host ends the run, because it may have the cluster's key.
    - name: Inspect every host of the group
      ansible.builtin.command:
        argv: [python3, "-", "{{ skein_checksum }}"]
        stdin: "{{ skein_script }}"
      delegate_to: "{{ item }}"
      loop: "{{ groups.skein }}"
      run_once: true
      check_mode: false
      changed_when: false
      register: skein_survey

    - name: Remember their states
      ansible.builtin.set_fact:
        skein_state: "{{ item.stdout | from_json | combine({'host': item.item}) }}"
      delegate_to: "{{ item.item }}"
      delegate_facts: true
      loop: "{{ skein_survey.results }}"
      loop_control: {label: "{{ item.item }}"}
      run_once: true

    - name: Refuse hosts of different clusters
      ansible.builtin.fail:
        msg: "{{ skein_strangers | join(', ') }} and {{ skein_ready[0].host }} belong to different clusters."
      vars:
        skein_strangers: >-
          {{ skein_ready | rejectattr('id', 'in', skein_ready[0].member_ids) | map(attribute='host') | list }}
      when: skein_ready | length > 1 and skein_strangers | length > 0
      run_once: true

    - name: Refuse to upgrade an unhealthy cluster
      ansible.builtin.fail:
        msg: >-
          The cluster is unhealthy, so no node was upgraded.
          {% for state in skein_states if state.problems %}{{ state.host }}: {{ state.problems | join('; ') }}. {% endfor %}
      when:
        - skein_upgrades | bool
        - skein_states | selectattr('problems') | list | length > 0

    # They start together, because one may wait for another.
    - name: Start stopped nodes
      when: skein_state.configured and not skein_state.running
      block:
        - name: Start the service
          ansible.builtin.systemd: {name: skeind, state: started, enabled: true}

        - name: Wait until the cluster is healthy
          ansible.builtin.command:
            argv: [python3, "-", "{{ skein_checksum }}", "{{ skein_seconds }}"]
            stdin: "{{ skein_script }}"
          changed_when: false
          register: skein_result

        - name: Remember the new state
          ansible.builtin.set_fact: &remember
            skein_state: "{{ skein_result.stdout | from_json | combine({'host': inventory_hostname}) }}"
          when: not ansible_check_mode

- name: Install or upgrade one node at a time
  hosts: skein
  become: true
  gather_facts: false
  serial: 1
  any_errors_fatal: true
  vars:
    <<: *shared
    skein_joins: "{{ skein_states | selectattr('has_traces') | list | length > 0 }}"
    skein_options:
      --name: "{{ inventory_hostname }}"
      --timeout: "{{ skein_seconds }}s"
      --advertise: "{{ skein_advertise | default('') }}"
      --admin-listen: "{{ skein_admin_listen | default('') }}"
      --monitoring-listen: "{{ skein_monitoring_listen | default('') }}"
      --virtual-networks: "{{ (skein_virtual_address | default('')).partition('/')[0] }}"
    skein_arguments: "{{ skein_options.items() | selectattr('1') | map('join', '=') | list }}"
  tasks:
    - name: Report options that an existing node lacks
      ansible.builtin.debug:
        msg: "Warning: skein_{{ item }}_listen applies only to new nodes. Add {{ item }}.listen to /etc/skein/skein.yaml."
      loop: [admin, monitoring]
      when:
        - skein_state.configured and item not in skein_state.sections
        - skein_options['--' ~ item ~ '-listen'] | length > 0

    - name: Refuse an address that an existing node does not have
      ansible.builtin.fail:
        msg: >-
          {{ inventory_hostname }} advertises {{ skein_state.address }}, and skein_advertise applies only to new nodes.
          Change cluster.advertise in its /etc/skein/skein.yaml, and restart it.
      vars:
        skein_wanted: "{{ skein_options['--advertise'] | regex_replace('[][]', '') | lower }}"
        skein_actual: "{{ skein_state.address | regex_replace('[][]', '') }}"
      when:
        - skein_state.running and skein_wanted | length > 0 and not skein_wanted.startswith(':')
        - skein_wanted not in [skein_actual, skein_actual.rpartition(':')[0]]

    - name: Skip a node that is up to date
      ansible.builtin.meta: end_host
      when: skein_state.configured and skein_state.current

    - name: Refuse to start a second cluster
      ansible.builtin.fail:
        msg: >-
          No node is ready for {{ inventory_hostname }} to join, and these hosts have the settings, key or data of a cluster:
          {{ skein_states | selectattr('has_traces') | map(attribute='host') | join(', ') }}. Start one of their nodes first.
      when: not skein_state.configured and skein_joins | bool and skein_ready | length == 0

    - name: Report what would change
      ansible.builtin.debug:
        msg: "{{ inventory_hostname }} would be {{ 'upgraded' if skein_state.configured else 'set up' }}."
      changed_when: true
      when: ansible_check_mode

    - name: Change the node
      when: not ansible_check_mode
      block:
        - name: Copy the package
          ansible.builtin.copy:
            src: "{{ skein_file.stat.path }}"
            dest: /var/cache/skein/
            mode: "0644"
            directory_mode: "0755"
          register: skein_copy
          when: not skein_state.current

        # A rebuilt package may have the same version, which the apt module would skip.
        - name: Install the package, which upgrades a running node in place
          ansible.builtin.shell: |
            set -e
            export DEBIAN_FRONTEND=noninteractive
            install() { apt-get install -qy -o DPkg::Lock::Timeout=120 --reinstall {{ skein_copy.dest | quote }}; }
            install || { apt-get update -q && install; }
            echo {{ skein_checksum }} "$(sha256sum </usr/bin/skeind | cut -c -64)" >/var/cache/skein/installed
            rm {{ skein_copy.dest | quote }}
          when: not skein_state.current

        - name: Create the cluster
          ansible.builtin.command:
            argv: "{{ ['skeinctl', 'init', '--start'] + skein_arguments }}"
          when: not skein_joins | bool

        - name: Join the cluster
          when: not skein_state.configured and skein_joins | bool
          block:
            - name: Read the key from a member
              ansible.builtin.slurp: {src: "{{ skein_ready[0].key_file }}"}
              delegate_to: "{{ skein_ready[0].host | default(inventory_hostname) }}"
              no_log: true
              register: skein_key

            - name: Check the peers and start the node
              ansible.builtin.command:
                argv: >-
                  {{ ['skeinctl', 'join', '--start', '--key-file=-'] + skein_arguments +
                     skein_ready[:8] | map(attribute='address') | list }}
                stdin: "{{ skein_key.content | b64decode }}"
              no_log: true
              failed_when: false
              register: skein_join

            - name: Report why the node has not joined
              ansible.builtin.fail: {msg: "{{ skein_join.stderr | default('skeinctl did not run') }}"}
              when: skein_join.rc | default(1) != 0

        # A new node is ready by now. It may have joined a cluster in which another member is down.
        - name: Wait until an upgraded node runs the new program, and the cluster is healthy
          ansible.builtin.command:
            argv: "{{ ['python3', '-', skein_checksum] + ([skein_seconds | string] if skein_state.configured else []) }}"
            stdin: "{{ skein_script }}"
          changed_when: false
          register: skein_result

        - name: Remember the new state
          ansible.builtin.set_fact: *remember

- name: Set the virtual address
  hosts: skein
  become: true
  gather_facts: false
  any_errors_fatal: true
  vars: *shared
  environment: {SKEIN_SERVER: "unix:///run/skein/admin.sock"}
  tasks:
    - name: Create the VirtualAddress "front", or change its address and mode
      ansible.builtin.shell: |
        set -e
        address={{ skein_virtual_address | quote }} mode={{ '--dry-run' if ansible_check_mode else '--ack=majority' }}
        kind={{ skein_virtual_address_mode | default('') | quote }}
        spec="{address: '$address'${kind:+, mode: $kind}}"
        if skeinctl get virtualaddress front >/dev/null 2>&1; then
            skeinctl patch virtualaddress front -p "spec: $spec" $mode
        else
            echo "{kind: VirtualAddress, metadata: {name: front}, spec: $spec}" | skeinctl apply -f - $mode
        fi
        [ $mode != --dry-run ] || exit 0
        for _ in $(seq 75); do
            ! skeinctl get virtualaddress front -o json | grep -q '"owner": "[^"]' || exit 0
            sleep 0.2
        done
        skeinctl vip list >&2
        exit 1
      delegate_to: "{{ skein_ready[0].host | default(inventory_hostname) }}"
      run_once: true
      check_mode: false
      register: skein_address
      changed_when: "'unchanged' not in skein_address.stdout"
      when: skein_virtual_address is defined and (skein_ready | length > 0 or not ansible_check_mode)
