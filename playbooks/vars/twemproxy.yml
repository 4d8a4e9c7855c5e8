# The codis-proxy in place of the imported servers: that of the same host, if there is one.
twemproxy_proxy: "{{ codis_address if inventory_hostname in groups.proxies
  else groups.proxies[groups.twemproxies.index(inventory_hostname) % groups.proxies | length] | codis_address(hostvars) }}:19000"

# The servers of the pool that have not been imported, as HOST:PORT.
twemproxy_servers: "{{ (twemproxy_file.content | b64decode | codis_twemproxy_pools)[twemproxy_pool].servers
  | map('regex_replace', ':[0-9]+( .*)?$', '') | difference(twemproxy_proxies) }}"
twemproxy_proxies: "{{ groups.proxies | map('codis_address', hostvars)
  | map('regex_replace', '$', ':19000') }}"

twemproxy_environment:
  CODIS_FROM_AUTH: "{{ codis_session_auth | codis_text | string }}"
  REDISCLI_AUTH: "{{ codis_session_auth | codis_text | string }}"
  WRITERS_STOPPED: "{{ twemproxy_writers_stopped | default('') }}"
twemproxy_script: "{{ lookup('ansible.builtin.file', 'from-twemproxy') }}"
