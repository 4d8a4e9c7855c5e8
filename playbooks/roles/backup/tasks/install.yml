- name: Write the settings
  ansible.builtin.template:
    src: backup.json.j2
    dest: /etc/codis/backup.json
    owner: root
    group: codis
    mode: "0640"
  diff: false
  register: backup_written

- name: Create the folder for the program
  ansible.builtin.file: {path: "{{ backup_program }}", state: directory, mode: "0755"}

- name: Copy the program
  ansible.builtin.copy:
    src: "{{ role_path }}/{{ item }}"
    dest: "{{ backup_program }}/"
    mode: "0644"
  loop: [files/timer.py, ../../module_utils/codis.py]
  diff: false
  register: backup_copied

- name: Check whether the backup folder exists
  ansible.builtin.stat: {path: "{{ codis_backup_directory }}", follow: true}
  register: backup_directory

# A folder that exists may be shared, and keeps its owner.
- name: Create the backup folder
  ansible.builtin.command:
    argv: [install, --directory, --owner=codis, --group=codis, --mode=700, --, "{{ codis_backup_directory }}"]
  changed_when: true
  when: not backup_directory.stat.exists

- name: Write the units
  ansible.builtin.template:
    src: "{{ item }}.j2"
    dest: /etc/systemd/system/{{ item }}
    mode: "0644"
  loop: "{{ backup_units }}"
  register: backup_unit_files

- name: Start the timer, and check that backups work
  when: not ansible_check_mode
  block:
    - name: Start the timer and the metrics
      ansible.builtin.systemd:
        name: "{{ item }}"
        enabled: true
        state: "{{ 'restarted' if backup_written.changed or backup_copied.changed or backup_unit_files.changed else 'started' }}"
        daemon_reload: true
      loop: [codis-backup.timer, codis-backup-metrics.service]

    - name: Read the time of the newest backup
      codis_ask:
        address: "{{ codis_address }}:9356"
        path: /metrics
        password: "{{ codis_admin_auth | codis_text | string }}"
      register: backup_metrics
      until: backup_metrics is succeeded
      retries: 10
      delay: 1

    - name: Take the first backup # noqa command-instead-of-module
      ansible.builtin.shell: |
        systemctl start codis-backup.service && exit
        journalctl --unit=codis-backup --lines=8 --output=cat >&2
        echo "Fix the cause, and run site.yml again. The user codis must be able to write to codis_backup_directory." >&2
        exit 1
      changed_when: true
      when: "'codis_backup_last_timestamp_seconds 0' in backup_metrics.content"
