- name: Check that all groups are in sync
  codis_groups: {sync_seconds: "{{ codis_sync_seconds }}", env: "{{ codis_environment }}"}

- name: Show what would be imported
  ansible.builtin.debug:
    var: restore_source.files
  changed_when: true
  when: ansible_check_mode

- name: Import the backup
  when: not ansible_check_mode
  block:
    - name: Create a temporary folder
      ansible.builtin.tempfile: {state: directory, path: "{{ backup_temporary }}"}
      register: restore_folder
      changed_when: false

    - name: Copy the backup
      ansible.builtin.copy:
        src: "{{ restore_source.folder }}/{{ item }}"
        dest: "{{ restore_folder.path }}/"
        mode: "0600"
      diff: false
      loop: "{{ restore_source.files }}"

    - name: Copy the keys to the groups that have their slots, and compare them
      codis_run:
        cmd: codis-admin backup restore {{ restore_folder.path | quote }} --confirm --output=json
        env: "{{ codis_environment | combine({'TMPDIR': backup_temporary}) }}"
      register: restore_done

    # After a total loss the timer may have saved the new, empty product.
    - name: Check that the newest backup has keys
      ansible.builtin.assert:
        that: (restore_done.stdout | from_json)['keys'] > 0
        fail_msg: No key was restored. The newest backup, {{ restore_source.folder | basename }}, has no keys.
          Name an older one with -e backup_folder=PATH.
        quiet: true
      when: restore_source.chosen | bool

    - name: Show the number of restored keys
      ansible.builtin.debug:
        var: restore_done.stderr_lines
  always:
    - name: Delete the temporary folder
      ansible.builtin.file: {path: "{{ restore_folder.path }}", state: absent}
      changed_when: false
      when: restore_folder.path is defined
