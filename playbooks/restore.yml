# Puts a backup of backup.yml back.
#
#   ansible-playbook restore.yml -e what=records    the coordinators lost the records, the servers live
#   ansible-playbook restore.yml -e what=data       into a new product, of any layout, that site.yml made
#
# It uses the newest backup in `backup_folder`, which may also name one backup.
- name: Check what to restore
  hosts: dashboards[0]
  vars_files: [vars/backup.yml]
  roles: [codis]
  tasks:
    - name: Check the arguments
      ansible.builtin.assert:
        that: what | default('') in ['records', 'data']
        fail_msg: "run it with -e what=records or -e what=data"
        quiet: true

    - name: Find the backup and verify its checksums
      codis_backup_find: {path: "{{ backup_folder }}", what: "{{ what }}"}
      register: restore_backup
      delegate_to: localhost
      become: false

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
      when: what == 'records'

- name: Data
  hosts: servers[0]
  vars_files: [vars/backup.yml]
  vars:
    restore_source: "{{ hostvars[groups.dashboards[0]].restore_backup }}"
  roles: [codis]
  tasks:
    - name: Restore the data
      ansible.builtin.include_tasks: tasks/restore-data.yml
      when: what == 'data'

- name: Check that the product serves
  ansible.builtin.import_playbook: verify.yml
