# The copy gets a folder of its own: it has only the files that this restore needs.
- name: Find the backup on {{ backup_host }}
  codis_backup_find:
    path: "{{ backup_folder | default(codis_backup_directory) }}"
    what: "{{ what }}"
  register: restore_remote
  delegate_to: "{{ backup_host }}"

- name: Choose the path of the local copy
  ansible.builtin.set_fact:
    restore_backup:
      folder: "{{ codis_backup_default_folder }}/fetched/{{ restore_remote.folder | basename }}"
      files: "{{ restore_remote.files }}"
      chosen: "{{ restore_remote.chosen }}"

- name: Create a folder for the copy
  ansible.builtin.file: {path: "{{ restore_backup.folder }}", state: directory, mode: "0700"}
  delegate_to: localhost
  become: false

# The module compares the checksums of each file and its copy.
- name: Fetch the files
  ansible.builtin.fetch:
    src: "{{ restore_remote.folder }}/{{ item }}"
    dest: "{{ restore_backup.folder }}/"
    flat: true
  loop: "{{ restore_remote.files }}"
  delegate_to: "{{ backup_host }}"
