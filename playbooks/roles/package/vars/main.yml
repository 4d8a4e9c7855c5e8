# The packages of this host. All have the same version, so they are installed together.
package_names: "{{ ['codis-common', 'codis-admin']
  + (['codis-server'] if inventory_hostname in groups.servers else [])
  + (['codis-sentinel'] if inventory_hostname in groups.sentinels else [])
  + (['codis-proxy'] if inventory_hostname in groups.proxies else [])
  + (['codis-dashboard'] if inventory_hostname in groups.dashboards else [])
  + (['codis-fe'] if inventory_hostname in groups.web else []) }}"
package_folder: "{{ codis_packages | expanduser | realpath }}"
# Files of the folder `codis_packages`: NAME_VERSION_ARCHITECTURE.deb.
package_files: "{{ query('ansible.builtin.fileglob', package_folder ~ '/codis-*.deb')
  | select('search', '/(' ~ package_names | join('|') ~ ')_[^/]*$') | sort if codis_packages else [] }}"
package_wanted: "{{ package_files | map('basename') | map('regex_replace', '_[^_]*$', '') | sort }}"
package_needed: "{{ (['redis-server'] if 'codis-server' in package_names else [])
  + (codis_extra_packages if package_names | intersect(['codis-server', 'codis-sentinel']) else []) }}"
