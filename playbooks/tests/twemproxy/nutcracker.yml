# The file is kept by hand, with comments.
icd:
  listen: 0.0.0.0:22121
  hash: fnv1a_64
  hash_tag: "{}"
  distribution: ketama
  auto_eject_hosts: false
  redis: true
  servers:
   - 10.0.10.20:7001:1
   # Its successor has the same name.
   - '10.0.10.20:7002:2 second'
   - "10.0.10.20:7003:1"
