# Where backups are kept on this machine.
backup_folder: "{{ playbook_dir }}/backup/{{ codis_product }}"
# Where a host keeps its copy during a backup or a restore.
backup_temporary: /var/tmp
