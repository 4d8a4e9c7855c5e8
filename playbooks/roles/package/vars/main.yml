# The packages of this host. All have the same version, so they are installed together.
package_names: "{{ ['codis-common', 'codis-admin']
  + (['codis-server'] if inventory_hostname in groups.servers else [])
  + (['codis-sentinel'] if inventory_hostname in groups.sentinels else [])
  + (['codis-proxy'] if inventory_hostname in groups.proxies else [])
  + (['codis-dashboard'] if inventory_hostname in groups.dashboards else [])
  + (['codis-fe'] if inventory_hostname in groups.web else []) }}"
package_folder: "{{ codis_packages | expanduser | realpath }}"
package_family: "{{ 'redhat' if package_os.stdout.split() | intersect(['rhel', 'centos', 'fedora'])
  else 'debian' }}"
package_format: "{{ package_formats[package_family] }}"
# `query` prints `installed NAME_VERSION` for each package. `file` finds both parts in a file name.
# `offered` prints `Version: VERSION` for the package that a repository would provide.
package_formats:
  debian:
    extension: deb
    query: dpkg-query --show --showformat '${db:Status-Status} ${Package}_${Version}\n' codis-*
    file: ^(codis-[a-z]+)_(.*)_[^_]*$
    offered: apt-cache show --no-all-versions codis-common
    server: redis-server
  redhat:
    extension: rpm
    query: rpm --query --all --queryformat 'installed %{NAME}_%{VERSION}\n' codis-*
    file: ^(codis-[a-z]+)-(.*)-[^-]*$
    offered: "dnf repoquery --quiet --latest-limit=1 --queryformat 'Version: %{version}' codis-common"
    server: "{{ codis_redhat_server }}"
package_apt: [apt-get, install, --yes, --quiet, --no-install-recommends, --allow-downgrades, --option, "Dpkg::Options::=--force-confold"]
package_dnf: [dnf, install, --assumeyes, --setopt=install_weak_deps=False]
package_now: "{{ package_installed.stdout_lines | select('match', 'installed ')
  | map('regex_replace', '^installed ', '') | list }}"
# Files of the folder `codis_packages`.
package_files: "{{ query('ansible.builtin.fileglob',
  package_folder ~ '/codis-*.' ~ package_format.extension)
  | select('search', '/(' ~ package_names | join('|') ~ ')[_-][0-9][^/]*$') | sort
  if codis_packages else [] }}"
package_wanted: "{{ package_files | map('basename')
  | map('regex_replace', package_format.file, '\\1_\\2') | sort }}"
package_arguments: "{{ package_files | map('basename')
  | map('regex_replace', '^', '/var/cache/codis/') | list or package_names }}"
package_needed: "{{ ([package_format.server] | select | list
  if 'codis-server' in package_names else [])
  + (codis_extra_packages if package_names | intersect(['codis-server', 'codis-sentinel']) else []) }}"
