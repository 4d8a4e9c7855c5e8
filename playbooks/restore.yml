# Restores a backup that backup.yml took.
#
#   ansible-playbook restore.yml -e what=records    the coordinators lost the records, the servers still run
#   ansible-playbook restore.yml -e what=data       into a new product, of any layout, that site.yml made
#
# It uses the newest backup in `backup_folder`, which may also name one backup. That folder is on this
# machine, or with `-e backup_host=NAME` on that host, where it defaults to the folder of the timer.
- name: Check what to restore
  hosts: dashboards[0]
  roles: [codis]
  tasks:
    - name: Check the arguments
      ansible.builtin.assert:
        that:
          - what | default('') in ['records', 'data']
          - backup_host is not defined or backup_host in groups.all
        fail_msg: Run it with -e what=records or -e what=data. backup_host must be a name of the inventory.
        quiet: true

    - name: Refuse an older cluster
      ansible.builtin.import_tasks: tasks/refuse-older.yml

    - name: Find the backup and verify its checksums
      codis_backup_find: {path: "{{ codis_backup_folder }}", what: "{{ what }}"}
      register: restore_found
      delegate_to: localhost
      become: false
      when: backup_host is not defined

    - name: Select the backup
      ansible.builtin.set_fact:
        restore_backup: "{{ restore_found }}"
      when: backup_host is not defined

    - name: Fetch the backup from a host
      ansible.builtin.include_tasks: tasks/restore-fetch.yml
      when: backup_host is defined

    - name: Show which backup is used
      ansible.builtin.debug:
        var: restore_backup.folder

- name: Records
  hosts: dashboards
  vars:
    restore_file: "{{ hostvars[groups.dashboards[0]].restore_backup.folder }}/records.json"
    restore_store: --{{ codis_coordinator }}={{ codis_coordinator_addresses }}
  roles: [codis]
  tasks:
    - name: Restore the records
      ansible.builtin.include_tasks: tasks/restore-records.yml
      when: what == 'records' and not (ansible_check_mode and backup_host is defined)

- name: Data
  hosts: servers[0]
  vars:
    restore_source: "{{ hostvars[groups.dashboards[0]].restore_backup }}"
  roles: [codis]
  tasks:
    - name: Restore the data
      ansible.builtin.include_tasks: tasks/restore-data.yml
      when: what == 'data'

- name: Check that the cluster serves
  ansible.builtin.import_playbook: verify.yml
