backup_units: [codis-backup.service, codis-backup.timer, codis-backup-metrics.service]
backup_program: /usr/local/lib/codis/codis_backup
backup_unit_path: "{{ codis_backup_directory | replace('%', '%%') | codis_toml_value('') }}"
backup_settings:
  address: "{{ codis_address }}"
  folder: "{{ codis_backup_directory }}"
  env: "{{ codis_environment }}"
backup_age_seconds_max: "{{ (codis_backup_max_age_hours | float * 3600) | int }}"
