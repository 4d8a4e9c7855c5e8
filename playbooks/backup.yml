# Saves the records of the product and the data of each group to a dated folder of this machine.
#
#   ansible-playbook backup.yml [-e backup_folder=...]
- name: Check the inventory
  ansible.builtin.import_playbook: check-inventory.yml

- name: Back up
  hosts: dashboards[0]
  roles: [codis]
  vars:
    backup_taken: "{{ backup_created.stdout | from_json }}"
  tasks:
    - name: Check that the dashboard answers
      codis_groups: {require: nothing, seconds: 10, env: "{{ codis_environment }}"}

    - name: Create the folder
      ansible.builtin.file:
        path: "{{ codis_backup_folder }}"
        state: directory
        mode: "0700"
      delegate_to: localhost
      become: false

    - name: Show where the backup would be saved
      ansible.builtin.debug:
        var: codis_backup_folder
      changed_when: true
      when: ansible_check_mode

    - name: Save the records and the data
      when: not ansible_check_mode
      block:
        - name: Create a folder for the incomplete backup
          ansible.builtin.tempfile: {state: directory, path: "{{ codis_backup_folder }}", prefix: .incomplete-}
          register: backup_incomplete
          delegate_to: localhost
          become: false

        - name: Create a temporary folder
          ansible.builtin.tempfile: {state: directory, path: "{{ backup_temporary }}"}
          register: backup_remote

        - name: Take the backup
          codis_run:
            cmd: codis-admin backup create {{ backup_remote.path | quote }} --output=json
            env: "{{ codis_environment }}"
          register: backup_created

        - name: List its files
          ansible.builtin.find: {paths: "{{ backup_remote.path }}/{{ backup_taken.id }}"}
          register: backup_files

        - name: Fetch the files
          ansible.builtin.fetch:
            src: "{{ item }}"
            dest: "{{ backup_incomplete.path }}/"
            flat: true
          loop: "{{ backup_files.files | map(attribute='path') | list }}"

        - name: Verify the checksums, and rename the backup
          ansible.builtin.shell:
            cmd: >-
              sha256sum --check --quiet SHA256SUMS && sync -- * &&
              mv --no-target-directory "$PWD" ../{{ backup_taken.id }} && sync ..
            chdir: "{{ backup_incomplete.path }}"
          changed_when: true
          delegate_to: localhost
          become: false

        - name: Show the location of the backup
          ansible.builtin.debug:
            msg: {backup: "{{ codis_backup_folder }}/{{ backup_taken.id }}", notes: "{{ backup_created.stderr_lines }}"}
      always:
        - name: Delete an incomplete backup
          ansible.builtin.file: {path: "{{ backup_incomplete.path }}", state: absent}
          delegate_to: localhost
          become: false
          when: backup_incomplete.path is defined

        - name: Delete the temporary folder
          ansible.builtin.file: {path: "{{ backup_remote.path }}", state: absent}
          when: backup_remote.path is defined

        - name: Remove the temporary folder from the status
          codis_run:
            cmd: codis-admin backup forget {{ backup_remote.path | quote }}
            env: "{{ codis_environment }}"
          # It is not there after a failed backup.
          failed_when: false
          when: backup_remote.path is defined
