# Alertmanager 0.25 or newer. `page` wakes the on-call operator: clients get errors, or the next
# fault would stop them. `warn` can wait for the morning. Fill in the receivers at the end.

route:
  receiver: warn
  # One notification for all that is wrong with a product, not one for each alert.
  group_by: [product]
  group_wait: 30s
  group_interval: 5m
  repeat_interval: 24h
  routes:
    # The rules say `page`; codis-alert says `critical` or `error`.
    - matchers: ['severity=~"page|critical|error"']
      receiver: page
      repeat_interval: 4h

inhibit_rules:
  # Warnings are mostly consequences of a page. Those that remain are sent when it resolves.
  - source_matchers: ['severity="page"']
    target_matchers: ['severity="warn"']
    equal: [product]
  # Why clients get errors.
  - source_matchers: ['alertname=~"CodisMasterDown|CodisNoProxy|CodisSlotsOffline"']
    target_matchers: ['alertname=~"CodisRequestsFail|CodisWritesFail"']
    equal: [product]
  # Why no group could fail over, and why this one could not.
  - source_matchers: ['alertname="CodisNoQuorum"']
    target_matchers: ['alertname=~"CodisNoReplica|CodisCannotFailOver"']
    equal: [product]
  - source_matchers: ['alertname="CodisMasterDown"']
    target_matchers: ['alertname=~"CodisNoReplica|CodisCannotFailOver"']
    equal: [product, group]

receivers:
  - name: page
    pagerduty_configs:
      - routing_key: 'the integration key of the service'
  - name: warn
    email_configs:
      - to: operators@example.com
        from: alertmanager@example.com
        smarthost: 'localhost:25'
        require_tls: false
