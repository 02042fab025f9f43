# What the PrometheusRule of the chart holds. A test compares the names with the metrics that exist.
groups:
- name: herald
  rules:
  - alert: HeraldElectionStopped
    expr: min(herald_unknown_since_timestamp_seconds) > 0
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: No speaker has a session, so no address is answered.
      description: "The first line of `herald status` says who is missing."
  - alert: HeraldStateNotWritable
    expr: max by (instance) (herald_state_not_writable) > 0
    for: 1m
    labels: {severity: warning}
    annotations:
      summary: The disk of {{ $labels.instance }} is full or read-only.
      description: "Its speaker ends at the next election."
  - alert: HeraldAddressNotAnnounced
    expr: >-
      max by (vip) (herald_vip_announced) == 0 and max by (vip) (herald_backends{state="used"}) > 0
      unless on () min(herald_unknown_since_timestamp_seconds) > 0
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: No node answers for {{ $labels.vip }}.
      description: "`herald status` says why on each node."
  - alert: HeraldAddressAnnouncedTwice
    expr: sum by (vip) (herald_vip_announced) > 1
    for: 2m
    labels: {severity: critical}
    annotations:
      summary: More than one node answers for {{ $labels.vip }}.
  - alert: HeraldAddressConflict
    expr: max by (vip) (herald_vip_conflict) > 0
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: A machine outside the cluster uses {{ $labels.vip }}.
      description: "`herald status` names its MAC address. Take the address out of the pool, or off the machine."
  - alert: HeraldServiceWithoutAddress
    expr: max by (reason) (herald_services{reason!="none"}) > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "{{ $value }} Services lack an address that they want: {{ $labels.reason }}."
  - alert: HeraldPoolFillsUp
    expr: >-
      100 * max by (pool, family) (herald_pool_addresses{state="used"})
      / (max by (pool, family) (herald_pool_addresses{state="used"})
      + max by (pool, family) (herald_pool_addresses{state="free"})) > 75
    for: 5m
    labels: {severity: info}
    annotations:
      summary: Of the {{ $labels.family }} addresses of pool {{ $labels.pool }}, {{ $value | humanize }} % are in use.
  - alert: HeraldPoolNearlyUsedUp
    expr: >-
      100 * max by (pool, family) (herald_pool_addresses{state="used"})
      / (max by (pool, family) (herald_pool_addresses{state="used"})
      + max by (pool, family) (herald_pool_addresses{state="free"})) > 90
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: Of the {{ $labels.family }} addresses of pool {{ $labels.pool }}, {{ $value | humanize }} % are in use.
  - alert: HeraldPoolUsedUp
    expr: max by (pool, family) (herald_pool_addresses{state="free"}) == 0 and max by (pool, family) (herald_pool_addresses{state="used"}) > 0
    for: 5m
    labels: {severity: critical}
    annotations:
      summary: All {{ $labels.family }} addresses of pool {{ $labels.pool }} are in use.
  - alert: HeraldConfigurationStale
    expr: max(metallb_k8s_client_config_stale_bool) == 1
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: A pool or an announcement is invalid, and what it said before stays in force.
  - alert: HeraldNodeWithoutSpeaker
    expr: max by (node) (herald_session_open) == 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: The speaker of node {{ $labels.node }} takes no part in the election.
  - alert: HeraldTrafficByKubeProxy
    expr: max by (instance, interface) (herald_datapath{mode="off"}) > 0
    for: 15m
    labels: {severity: info}
    annotations:
      summary: Herald's data plane is off at {{ $labels.instance }}, interface {{ $labels.interface }}.
      description: kube-proxy carries the traffic, and pods do not see the client's address. `herald status` says why.
  - alert: HeraldTableNearlyFull
    expr: 100 * max by (map) (herald_map_entries / herald_map_capacity) > 90
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: The table {{ $labels.map }} in the kernel of a node is full to {{ $value | humanize }} %.
      description: What does not fit has no effect. ebpf/README.md has the limits.
  - alert: HeraldChangeRefused
    expr: max by (instance, reason) (herald_datapath_refused) > 0
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "A part of the newest configuration has no effect at {{ $labels.instance }}: {{ $labels.reason }}."
