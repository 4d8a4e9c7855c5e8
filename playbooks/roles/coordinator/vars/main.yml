coordinator: "{{ coordinator_kinds[codis_coordinator] }}"
# `service` is also the name of the group that runs it. `tls_files` are read only at startup.
coordinator_kinds:
  etcd:
    service: etcd
    packages: [etcd-server]
    files: {etcd: /etc/default/etcd}
    tls_files: ["{{ coordinator_tls_folder }}/ca.pem"]
  zookeeper:
    service: zookeeper
    packages: [zookeeperd]
    files:
      zoo.cfg: /etc/zookeeper/conf/zoo.cfg
      myid: /etc/zookeeper/conf/myid
    tls_files: ["{{ coordinator_tls_folder }}/ca.pem", "{{ coordinator_tls_folder }}/host.pem"]
coordinator_file: "{{ coordinator.files.values() | first }}"
coordinator_tls_folder: /etc/codis-coordinator
# Debian installs these parts of Netty with ZooKeeper, but omits them from its class path.
coordinator_netty: CLASSPATH=$CLASSPATH:{{ ['codec', 'resolver', 'transport-native-unix-common']
  | map('regex_replace', '^(.+)$', '/usr/share/java/netty-\1.jar') | join(':') }}

# The levels of TLS. Members work together if their levels differ by at most one.
#   0  plaintext
#   1  clients use either; members use plaintext among themselves, and can use TLS
#   2  clients use either; members use TLS
#   3  only TLS
coordinator_peer_scheme: "{{ 'https' if coordinator_level | int > 1 else 'http' }}"
# A conversion that is reversed before all members have certificates has nothing to undo.
coordinator_can_mix: "{{ ansible_play_hosts | map('extract', hostvars, ['coordinator_certificate', 'stat', 'exists']) is all }}"
coordinator_wanted: "{{ {'off': 0, 'mixed': 2 if codis_tls | bool else coordinator_can_mix | bool | int, 'on': 3}[codis_tls_stage] }}"
coordinator_levels: "{{ ansible_play_hosts | map('extract', hostvars, ['coordinator_found', 'stdout']) | select | map('int')
  | codis_levels(coordinator_wanted | int) }}"
