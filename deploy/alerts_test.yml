# What each alert fires on, and what it keeps quiet about:
#
#   promtool check rules alerts.yml && promtool test rules alerts_test.yml
#
# `a x n` is the value a and n more of it, `a+bxn` one more b each time; a value for every minute.
rule_files:
  - alerts.yml

evaluation_interval: 1m

tests:
  - name: a node that does not answer, beside one that does
    interval: 1m
    input_series:
      - series: up{job="raftmq", instance="m1:6060"}
        values: 1x10
      - series: up{job="raftmq", instance="m2:6060"}
        values: 1x4 0x5
      - series: up{job="other", instance="m3:9100"}
        values: 0x10
    alert_rule_test:
      - alertname: RaftmqNodeDown
        eval_time: 5m
        exp_alerts: []
      - alertname: RaftmqNodeDown
        eval_time: 7m
        exp_alerts:
          - exp_labels: { severity: page, job: raftmq, instance: "m2:6060" }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqnodedown
              summary: m2:6060 does not answer
              description: The others serve on. With a majority of the nodes down nobody does.

  - name: each critical finding pages, but a node that is down only once
    interval: 1m
    input_series:
      - series: raftmq_doctor_critical_findings{job="raftmq", cluster="a", code="node_unreachable"}
        values: 0x4 1x10
      - series: raftmq_doctor_critical_findings{job="raftmq", cluster="b", code="node_unreachable"}
        values: 0x4 1x10
      - series: raftmq_doctor_critical_findings{job="raftmq", cluster="b", code="link_down"}
        values: 0x4 1x10
      - series: up{job="raftmq", cluster="b"}
        values: 1x4 0x10
    alert_rule_test:
      - alertname: RaftmqCriticalFinding
        eval_time: 6m
        exp_alerts: []
      - alertname: RaftmqCriticalFinding
        eval_time: 8m
        exp_alerts:
          - exp_labels: { severity: page, job: raftmq, cluster: a, code: node_unreachable }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqcriticalfinding
              summary: "The doctor has a critical finding: node_unreachable"
              description: raftmq ctl doctor names the problem, its start and its remedy.
          - exp_labels: { severity: page, job: raftmq, cluster: b, code: link_down }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqcriticalfinding
              summary: "The doctor has a critical finding: link_down"
              description: raftmq ctl doctor names the problem, its start and its remedy.

  - name: a cluster vanishes, beside one whose node gets a new address
    interval: 1m
    input_series:
      - series: raftmq_ready{cluster="a"}
        values: 1x4 stale
      - series: raftmq_ready{cluster="b", instance="old"}
        values: 1x4 stale
      - series: raftmq_ready{cluster="b", instance="new"}
        values: _x6 1x10
    alert_rule_test:
      - alertname: RaftmqClusterVanished
        eval_time: 6m
        exp_alerts: []
      - alertname: RaftmqClusterVanished
        eval_time: 8m
        exp_alerts:
          - exp_labels: { severity: page, cluster: a }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqclustervanished
              summary: "No node of the cluster is a target any more"
              description: Check its pods and the service discovery. Silence this alert if the cluster was deleted or renamed.

  - name: load balancers that are dead, reach no node, fail their probe, or vanish
    interval: 1m
    input_series:
      - series: up{job="raftmq-balancer", instance="dead"}
        values: 1x4 0x10
      - series: up{job="raftmq-balancer", instance="well"}
        values: 1x15
      - series: haproxy_backend_active_servers{job="raftmq-balancer", instance="well", proxy="statistics"}
        values: 0x15
      - series: haproxy_backend_active_servers{job="raftmq-balancer", instance="alone", proxy="mqtt"}
        values: 1x4 0x10
      - series: probe_success{job="raftmq-balancer", instance="nginx"}
        values: 1x4 0x10
      - series: up{job="raftmq-balancer", cluster="gone"}
        values: 1x4 stale
    alert_rule_test:
      - alertname: RaftmqLoadBalancerDown
        eval_time: 5m
        exp_alerts: []
      - alertname: RaftmqLoadBalancerDown
        eval_time: 7m
        exp_alerts:
          - exp_labels: { severity: page, job: raftmq-balancer, instance: dead }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqloadbalancerdown
              summary: "The load balancer dead is down, or reaches no node"
              description: Clients cannot connect through it, even if all nodes are healthy.
          - exp_labels: { severity: page, job: raftmq-balancer, instance: alone }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqloadbalancerdown
              summary: "The load balancer alone is down, or reaches no node"
              description: Clients cannot connect through it, even if all nodes are healthy.
          - exp_labels: { severity: page, job: raftmq-balancer, instance: nginx }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqloadbalancerdown
              summary: "The load balancer nginx is down, or reaches no node"
              description: Clients cannot connect through it, even if all nodes are healthy.
          - exp_labels: { severity: page, job: raftmq-balancer, cluster: gone }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqloadbalancerdown
              summary: "The load balancer is down, or reaches no node"
              description: Clients cannot connect through it, even if all nodes are healthy.

  - name: a forgotten drain
    interval: 1m
    input_series:
      - series: raftmq_draining{instance="m1"}
        values: 1x370
    alert_rule_test:
      - alertname: RaftmqNodeLeftDrained
        eval_time: 5h
        exp_alerts: []
      - alertname: RaftmqNodeLeftDrained
        eval_time: 365m
        exp_alerts:
          - exp_labels: { severity: ticket, instance: m1 }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqnodeleftdrained
              summary: "m1 has been drained for six hours"
              description: It takes no clients until raftmq ctl undrain.

  - name: a slow network link
    interval: 1m
    input_series:
      - series: raftmq_line_slow{node="1", peer="3"}
        values: 0x4 1x10
    alert_rule_test:
      - alertname: RaftmqLineSlow
        eval_time: 6m
        exp_alerts: []
      - alertname: RaftmqLineSlow
        eval_time: 8m
        exp_alerts:
          - exp_labels: { severity: ticket, node: "1", peer: "3" }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqlineslow
              summary: "The network between nodes 1 and 3 is slow"
              description: CONNECT and SUBSCRIBE are slow on both. Check the network link for packet loss.

  - name: a slow node that is drained, and then falls behind
    interval: 1m
    input_series:
      - series: raftmq_peer_slow{instance="m1:6060", node="1", peer="3"}
        values: 1x25
      - series: raftmq_peer_slow{instance="m1:6060", node="1", peer="2"}
        values: 0x25
      - series: raftmq_draining{instance="m3:6060", node="3"}
        values: 0x4 1x20
      - series: raftmq_auto_drained{instance="m3:6060"}
        values: 0x4 1x20
      - series: raftmq_drained_behind{instance="m3:6060"}
        values: 0x9 1x15
    alert_rule_test:
      - alertname: RaftmqNodeSlow
        eval_time: 3m
        exp_alerts:
          - exp_labels: { severity: ticket, peer: "3" }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqnodeslow
              summary: Node 3 keeps the other nodes waiting
              description: CONNECT and SUBSCRIBE are slow on all nodes. Check its disk, its CPU and its network.
      - alertname: RaftmqNodeSlow
        eval_time: 6m
        exp_alerts: []
      - alertname: RaftmqNodeAutoDrained
        eval_time: 3m
        exp_alerts: []
      - alertname: RaftmqNodeAutoDrained
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: ticket, instance: "m3:6060" }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqnodeautodrained
              summary: m3:6060 was slow, so the cluster has drained it
              description: It returns when it is well. Check its disk, its CPU and its network.
      - alertname: RaftmqDrainedNodeBehind
        eval_time: 12m
        exp_alerts: []
      - alertname: RaftmqDrainedNodeBehind
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: ticket, instance: "m3:6060" }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqdrainednodebehind
              summary: m3:6060 is drained, and does not keep up
              description: The failure of another node would stall the cluster until this one has caught up.

  - name: a short difference between password files, and a lasting one
    interval: 1m
    input_series:
      - series: raftmq_doctor_access_findings{instance="m1:6060"}
        values: 1x2 0x4 1x9
    alert_rule_test:
      - alertname: RaftmqAccessMistake
        eval_time: 6m
        exp_alerts: []
      - alertname: RaftmqAccessMistake
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: ticket }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqaccessmistake
              summary: Logins, access rules or tokens have a hole, or differ between the nodes
              description: raftmq ctl doctor names the mistake and its remedy.

  - name: one burst of forced disconnects, and a fleet that stays refused
    interval: 1m
    input_series:
      - series: raftmq_doctor_client_findings{instance="m1:6060", code="clients_disconnected"}
        values: 0x5 1x10
      - series: raftmq_doctor_client_findings{instance="m1:6060", code="clients_refused"}
        values: 1x16
    alert_rule_test:
      - alertname: RaftmqClientsTurnedAway
        eval_time: 16m
        exp_alerts:
          - exp_labels: { severity: ticket, code: clients_refused }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqclientsturnedaway
              summary: "Clients are refused or disconnected: clients_refused"
              description: raftmq ctl doctor names the clients and the reason.

  - name: a certificate with 20 days left and one with 22, and a reload that fails for a moment and for good
    interval: 1m
    input_series:
      - series: raftmq_certificate_expiry_time_seconds{instance="m1:6060", file="soon.pem"}
        values: 1728000x10
      - series: raftmq_certificate_expiry_time_seconds{instance="m1:6060", file="later.pem"}
        values: 1900800x10
      - series: raftmq_certificate_lifetime_seconds{instance="m1:6060", file="soon.pem"}
        values: 7776000x10
      - series: raftmq_certificate_expiry_time_seconds{instance="m1:6060", file="15-of-45-days.pem"}
        values: 1296000x10
      - series: raftmq_certificate_lifetime_seconds{instance="m1:6060", file="15-of-45-days.pem"}
        values: 3888000x10
      - series: raftmq_certificate_reload_failed{instance="m1:6060", owner="listener tls"}
        values: 0 1x9
      - series: raftmq_certificate_reload_failed{instance="m2:6060", owner="listener tls"}
        values: 0x8 1 1
    alert_rule_test:
      - alertname: RaftmqCertificateExpires
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: ticket }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqcertificateexpires
              summary: "Certificates expire within 21 days, or have expired: 1"
              description: raftmq ctl doctor names them, and the command that renews them.
      - alertname: RaftmqCertificateNotReloaded
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: ticket, instance: "m1:6060", owner: listener tls }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqcertificatenotreloaded
              summary: On m1:6060, listener tls cannot use its changed certificate files
              description: The old certificates and revocation lists stay in force. raftmq ctl doctor says why.

  - name: no node knows a leader
    interval: 1m
    input_series:
      - series: raftmq_has_leader{instance="m1:6060"}
        values: 1x4 0x5
      - series: raftmq_has_leader{instance="m2:6060"}
        values: 1x4 0x5
    alert_rule_test:
      - alertname: RaftmqNoLeader
        eval_time: 4m
        exp_alerts: []
      - alertname: RaftmqNoLeader
        eval_time: 7m
        exp_alerts:
          - exp_labels: { severity: page }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqnoleader
              summary: The cluster has no leader
              description: No CONNECT and no SUBSCRIBE is answered. Are a majority of the nodes up, and do they reach each other on port 5363?

  - name: two of three nodes die, and the survivor's replica of the queues counts as behind
    interval: 1m
    input_series:
      - series: up{job="raftmq", instance="m1:6060"}
        values: 1x10
      - series: up{job="raftmq", instance="m2:6060"}
        values: 1x4 0x5
      - series: up{job="raftmq", instance="m3:6060"}
        values: 1x4 0x5
      - series: raftmq_has_leader{instance="m1:6060"}
        values: 1x4 0x5
      - series: raftmq_has_leader{instance="m2:6060"}
        values: 1x4 stale
      - series: raftmq_has_leader{instance="m3:6060"}
        values: 1x4 stale
      - series: raftmq_ready{instance="m1:6060"}
        values: 1x4 0x5
      - series: raftmq_draining{instance="m1:6060"}
        values: 0x10
      - series: raftmq_queues_behind{instance="m1:6060"}
        values: 0x4 1x5
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - { labels: '{alertname="RaftmqNodeDown"}', value: 2 }
          - { labels: '{alertname="RaftmqNoLeader"}', value: 1 }

  - name: one node knows no leader, the others do
    interval: 1m
    input_series:
      - series: raftmq_has_leader{instance="m1:6060"}
        values: 0x10
      - series: raftmq_has_leader{instance="m2:6060"}
        values: 1x10
    alert_rule_test:
      - alertname: RaftmqNoLeader
        eval_time: 9m
        exp_alerts: []

  - name: a node that takes no clients, and one that did not for a moment
    interval: 1m
    input_series:
      - series: raftmq_ready{instance="m1:6060"}
        values: 0x10
      - series: raftmq_ready{instance="m2:6060"}
        values: 1x4 0 1x5
      - series: raftmq_draining{instance="m1:6060"}
        values: 0x10
    alert_rule_test:
      - alertname: RaftmqNotReady
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: page, instance: "m1:6060" }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqnotready
              summary: m1:6060 takes no clients
              description: Its /ready says why.

  - name: a node is drained, and stays so for hours
    interval: 1m
    input_series:
      - series: raftmq_ready{instance="m1:6060"}
        values: 0x300
      - series: raftmq_draining{instance="m1:6060"}
        values: 1x300
    alert_rule_test:
      - alertname: RaftmqNotReady
        eval_time: 3m
        exp_alerts: []
      - alertname: RaftmqNotReady
        eval_time: 280m
        exp_alerts: []

  - name: an offline worker loses 19,000 messages in one burst, and an expired session a single one
    interval: 1m
    input_series:
      - series: raftmq_messages_dropped_queue_full_total{instance="m1:6060"}
        values: 0x19 19000x40
      - series: raftmq_messages_dropped_slow_reader_total{instance="m1:6060"}
        values: 0x60
      - series: raftmq_messages_dropped_session_expired_total{instance="m2:6060"}
        values: 0x19 1x40
    alert_rule_test:
      - alertname: RaftmqMessagesDropped
        eval_time: 19m
        exp_alerts: []
      - alertname: RaftmqMessagesDropped
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: ticket, instance: "m1:6060", reason: queue_full }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqmessagesdropped
              summary: "m1:6060 has dropped messages: queue_full"
              description: raftmq ctl doctor and the log name the client, the cause and the remedy.
          - exp_labels: { severity: ticket, instance: "m2:6060", reason: session_expired }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqmessagesdropped
              summary: "m2:6060 has dropped messages: session_expired"
              description: raftmq ctl doctor and the log name the client, the cause and the remedy.
      - alertname: RaftmqMessagesDropped
        eval_time: 40m
        exp_alerts: []

  - name: a node loses messages before its first scrape
    interval: 1m
    input_series:
      - series: raftmq_messages_dropped_no_room_total{instance="m1:6060"}
        values: _x20 500x40
    alert_rule_test:
      - alertname: RaftmqMessagesDropped
        eval_time: 21m
        exp_alerts:
          - exp_labels: { severity: ticket, instance: "m1:6060", reason: no_room }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqmessagesdropped
              summary: "m1:6060 has dropped messages: no_room"
              description: raftmq ctl doctor and the log name the client, the cause and the remedy.
      - alertname: RaftmqMessagesDropped
        eval_time: 40m
        exp_alerts: []

  - name: a node restarts and loses as many messages as before
    interval: 1m
    input_series:
      - series: raftmq_messages_dropped_queue_full_total{instance="m1:6060"}
        values: 500x90
      - series: raftmq_process_start_time_seconds{instance="m1:6060"}
        values: 0x39 2380x50
    alert_rule_test:
      - alertname: RaftmqMessagesDropped
        eval_time: 39m
        exp_alerts: []
      - alertname: RaftmqMessagesDropped
        eval_time: 41m
        exp_alerts:
          - exp_labels: { severity: ticket, instance: "m1:6060", reason: queue_full }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqmessagesdropped
              summary: "m1:6060 has dropped messages: queue_full"
              description: raftmq ctl doctor and the log name the client, the cause and the remedy.
      - alertname: RaftmqMessagesDropped
        eval_time: 60m
        exp_alerts: []

  - name: old losses return after a gap in the scrapes
    interval: 1m
    input_series:
      - series: raftmq_messages_dropped_queue_full_total{instance="m1:6060"}
        values: 500x20 _x30 500x20
    alert_rule_test:
      - alertname: RaftmqMessagesDropped
        eval_time: 55m
        exp_alerts: []

  - name: prices expire, an operator empties a queue, and a client connects with Clean Start
    interval: 1m
    input_series:
      - series: raftmq_messages_dropped_expired_total{instance="m1:6060"}
        values: 0+200x15
      - series: raftmq_messages_dropped_purged_total{instance="m1:6060"}
        values: 0x4 19000x10
      - series: raftmq_messages_dropped_session_ended_total{instance="m1:6060"}
        values: 0x4 500x10
    alert_rule_test:
      - alertname: RaftmqMessagesDropped
        eval_time: 6m
        exp_alerts: []

  - name: a large backlog pages once for its cluster in its last hour, but not for the restart of a consumer
    interval: 1m
    input_series:
      - series: raftmq_queues_first_loss_in_seconds{instance="m1:6060"}
        values: _ 400 340 stale 3780-60x6 stale
      - series: raftmq_queues_first_loss_in_seconds{instance="m2:6060"}
        values: _ 410 350 stale 3790-60x6 stale
    alert_rule_test:
      - alertname: RaftmqBacklogAtRisk
        eval_time: 3m
        exp_alerts: []
      - alertname: RaftmqBacklogAtRisk
        eval_time: 9m
        exp_alerts: []
      - alertname: RaftmqBacklogAtRisk
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: ticket, escalates: consumer }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqbacklogatrisk
              summary: "A large backlog has 57m 0s left before its first loss"
              description: A consumer is offline or too slow. raftmq ctl doctor names it, the limit, and how to gain time.
      - alertname: RaftmqBacklogAtRisk
        eval_time: 11m
        exp_alerts: []

  - name: the queue of an absent client fills, ages and nears its expiry
    interval: 1m
    input_series:
      - series: raftmq_queues_fullest_ratio{instance="m1:6060"}
        values: 0.79x4 0.8x5
      - series: raftmq_queues_oldest_message_age_seconds{instance="m1:6060"}
        values: 3360+60x10
      - series: raftmq_queues_expiring_messages{instance="m1:6060"}
        values: 0x4 500x5
      - series: raftmq_queues_expiring_messages{instance="m2:6060"}
        values: 0x4 500x5
    alert_rule_test:
      - alertname: RaftmqSessionQueueNearlyFull
        eval_time: 4m
        exp_alerts: []
      - alertname: RaftmqSessionQueueNearlyFull
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: ticket }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqsessionqueuenearlyfull
              summary: "The queue of a session is 80% full"
              description: At mqtt.max_queued_messages it drops messages. raftmq ctl doctor names the client.
      - alertname: RaftmqOldMessages
        eval_time: 4m
        exp_alerts: []
      - alertname: RaftmqOldMessages
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: ticket }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqoldmessages
              summary: "A message has been queued for 1h 1m 0s"
              description: A subscriber is offline, or does not acknowledge. raftmq ctl clients --sort queue shows the longest queues.
      - alertname: RaftmqSessionExpiresWithMessages
        eval_time: 4m
        exp_alerts: []
      - alertname: RaftmqSessionExpiresWithMessages
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: ticket }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqsessionexpireswithmessages
              summary: "500 messages wait for sessions that will expire soon"
              description: They are lost unless their clients connect. raftmq ctl doctor names the next client.

  - name: the cluster state fills on all nodes and the sessions on one, beside full queues and caches
    interval: 1m
    input_series:
      - series: raftmq_memory_used_bytes{instance="m1:6060", part="table"}
        values: 790x4 900x5
      - series: raftmq_memory_limit_bytes{instance="m1:6060", part="table"}
        values: 1000x10
      - series: raftmq_memory_used_bytes{instance="m2:6060", part="table"}
        values: 790x4 900x5
      - series: raftmq_memory_limit_bytes{instance="m2:6060", part="table"}
        values: 1000x10
      - series: raftmq_memory_used_bytes{instance="m1:6060", part="sessions"}
        values: 100x10
      - series: raftmq_memory_limit_bytes{instance="m1:6060", part="sessions"}
        values: 1000x10
      - series: raftmq_memory_used_bytes{instance="m2:6060", part="sessions"}
        values: 0x4 800x5
      - series: raftmq_memory_limit_bytes{instance="m2:6060", part="sessions"}
        values: 1000x10
      - series: raftmq_memory_used_bytes{instance="m1:6060", part="queues"}
        values: 1000x10
      - series: raftmq_memory_limit_bytes{instance="m1:6060", part="queues"}
        values: 1000x10
      - series: raftmq_memory_used_bytes{instance="m1:6060", part="caches"}
        values: 1000x10
      - series: raftmq_memory_limit_bytes{instance="m1:6060", part="caches"}
        values: 1000x10
    alert_rule_test:
      - alertname: RaftmqQueuesNearlyFull
        eval_time: 4m
        exp_alerts:
          - exp_labels: { severity: ticket, escalates: limit }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqqueuesnearlyfull
              summary: The queues of persistent sessions use 100% of their memory
              description: Near mqtt.max_queued_bytes, the largest queues drop messages or their publishers are refused. raftmq ctl clients --sort queue shows the longest queues.
      - alertname: RaftmqMemoryNearlyFull
        eval_time: 4m
        exp_alerts: []
      - alertname: RaftmqMemoryNearlyFull
        eval_time: 7m
        exp_alerts:
          - exp_labels: { severity: ticket, escalates: limit, part: table }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqmemorynearlyfull
              summary: "The part table of the memory budget is 90% full"
              description: At its limit, clients are refused, slowed or disconnected. raftmq ctl doctor has advice; see docs/reference/memory.md.
          - exp_labels: { severity: ticket, escalates: limit, part: sessions, instance: "m2:6060" }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqmemorynearlyfull
              summary: "The part sessions of the memory budget is 80% full"
              description: At its limit, clients are refused, slowed or disconnected. raftmq ctl doctor has advice; see docs/reference/memory.md.

  - name: a session sleeps while a busy topic that it has with QoS 0 goes on
    interval: 30s
    input_series:
      - series: raftmq_messages_dropped_total{instance="m1:6060"}
        values: 0+900x120
      - series: raftmq_messages_dropped_offline_total{instance="m1:6060"}
        values: 0+900x120
      - series: raftmq_messages_dropped_queue_full_total{instance="m1:6060"}
        values: 0x120
      - series: raftmq_messages_dropped_slow_reader_total{instance="m1:6060"}
        values: 0x120
    alert_rule_test:
      - alertname: RaftmqMessagesDropped
        eval_time: 15m
        exp_alerts: []
      - alertname: RaftmqMessagesDropped
        eval_time: 59m
        exp_alerts: []

  - name: a long queue that grows, a long one that does not, and a short one that grows
    interval: 1m
    input_series:
      - series: raftmq_message_queues{instance="m1:6060"}
        values: 20000+60x60
      - series: raftmq_message_queues{instance="m2:6060"}
        values: 20000x60
      - series: raftmq_message_queues{instance="m3:6060"}
        values: 0+60x60
    alert_rule_test:
      - alertname: RaftmqQueueGrows
        eval_time: 20m
        exp_alerts: []
      - alertname: RaftmqQueueGrows
        eval_time: 50m
        exp_alerts:
          - exp_labels: { severity: ticket, instance: "m1:6060" }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqqueuegrows
              summary: m1:6060 queues 1 more messages each second
              description: Clients read more slowly than is published for them; beyond mqtt.max_queued_messages for each session messages are dropped.

  - name: queues that fill up on all nodes
    interval: 1m
    input_series:
      - series: raftmq_memory_used_bytes{instance="m1:6060", part="queues"}
        values: 500x4 900x5
      - series: raftmq_memory_used_bytes{instance="m2:6060", part="queues"}
        values: 500x4 900x5
      - series: raftmq_memory_limit_bytes{instance="m1:6060", part="queues"}
        values: 1000x10
      - series: raftmq_memory_limit_bytes{instance="m2:6060", part="queues"}
        values: 1000x10
    alert_rule_test:
      - alertname: RaftmqQueuesNearlyFull
        eval_time: 4m
        exp_alerts: []
      - alertname: RaftmqQueuesNearlyFull
        eval_time: 7m
        exp_alerts:
          - exp_labels: { severity: ticket, escalates: limit }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqqueuesnearlyfull
              summary: The queues of persistent sessions use 90% of their memory
              description: Near mqtt.max_queued_bytes, the largest queues drop messages or their publishers are refused. raftmq ctl clients --sort queue shows the longest queues.

  - name: disks without room for the queues
    interval: 1m
    input_series:
      - series: raftmq_queues_lack_disk{instance="m1:6060"}
        values: 0x4 1x5
    alert_rule_test:
      - alertname: RaftmqQueuesLackDisk
        eval_time: 4m
        exp_alerts: []
      - alertname: RaftmqQueuesLackDisk
        eval_time: 7m
        exp_alerts:
          - exp_labels: { severity: ticket, escalates: limit }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqqueueslackdisk
              summary: The queues of persistent sessions lack disk space
              description: QoS 1 and 2 messages with a persistent subscriber are refused. Each disk needs room for a snapshot of all queues.

  - name: a serving node that falls behind with the queues, and one that catches up after its start
    interval: 1m
    input_series:
      - series: raftmq_queues_behind{instance="m1:6060"}
        values: 0x4 1x5
      - series: raftmq_ready{instance="m1:6060"}
        values: 1x10
      - series: raftmq_queues_behind{instance="m2:6060"}
        values: 1x10
      - series: raftmq_ready{instance="m2:6060"}
        values: 0x10
    alert_rule_test:
      - alertname: RaftmqQueuesBehind
        eval_time: 4m
        exp_alerts: []
      - alertname: RaftmqQueuesBehind
        eval_time: 7m
        exp_alerts:
          - exp_labels: { severity: ticket, escalates: limit, instance: "m1:6060" }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqqueuesbehind
              summary: m1:6060 is behind with the queues
              description: It refuses persistent sessions. Its disk, its processor or the network is too slow.

  - name: a link that is nearly full, and one that is half full
    interval: 1m
    input_series:
      - series: raftmq_link_queue_bytes{instance="m1:6060", peer="2"}
        values: 900x10
      - series: raftmq_link_window_bytes{instance="m1:6060", peer="2"}
        values: 1000x10
      - series: raftmq_link_queue_bytes{instance="m1:6060", peer="3"}
        values: 500x10
      - series: raftmq_link_window_bytes{instance="m1:6060", peer="3"}
        values: 1000x10
    alert_rule_test:
      - alertname: RaftmqLinkNearlyFull
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: ticket, escalates: limit, instance: "m1:6060", peer: "2" }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqlinknearlyfull
              summary: The link from m1:6060 to node 2 is nearly full
              description: From then on QoS 0 to that node is dropped, and publishers of QoS 1 and 2 wait.

  - name: a disk that is nearly full, and one that is half full
    interval: 1m
    input_series:
      - series: raftmq_disk_free_bytes{instance="m1:6060"}
        values: 1048576x10
      - series: raftmq_disk_bytes{instance="m1:6060"}
        values: 104857600x10
      - series: raftmq_disk_free_bytes{instance="m2:6060"}
        values: 52428800x10
      - series: raftmq_disk_bytes{instance="m2:6060"}
        values: 104857600x10
    alert_rule_test:
      - alertname: RaftmqDiskNearlyFull
        eval_time: 3m
        exp_alerts: []
      - alertname: RaftmqDiskNearlyFull
        eval_time: 9m
        exp_alerts:
          - exp_labels: { severity: ticket, escalates: limit, instance: "m1:6060" }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqdisknearlyfull
              summary: The disk of m1:6060 has 1MiB left
              description: A node whose disk is full ends its service.

  - name: sockets near their limit, and far from it
    interval: 1m
    input_series:
      - series: raftmq_sockets{instance="m1:6060"}
        values: 810x10
      - series: raftmq_sockets_limit{instance="m1:6060"}
        values: 1000x10
      - series: raftmq_sockets{instance="m2:6060"}
        values: 800x10
      - series: raftmq_sockets_limit{instance="m2:6060"}
        values: 1000x10
    alert_rule_test:
      - alertname: RaftmqConnectionsNearLimit
        eval_time: 9m
        exp_alerts:
          - exp_labels: { severity: ticket, escalates: limit, instance: "m1:6060" }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqconnectionsnearlimit
              summary: m1:6060 has 810 open sockets, near its limit
              description: The limit is mqtt.max_connections or the limit of open files, whichever is lower.

  - name: load balancers near each of their limits, and one at four fifths
    interval: 1m
    input_series:
      - series: haproxy_frontend_current_sessions{job="raftmq-balancer", instance="well", proxy="mqtt"}
        values: 880x10
      - series: haproxy_frontend_limit_sessions{job="raftmq-balancer", instance="well", proxy="mqtt"}
        values: 1200x10
      - series: haproxy_process_max_connections{job="raftmq-balancer", instance="well"}
        values: 1310x10
      - series: haproxy_server_limit_sessions{job="raftmq-balancer", instance="well", proxy="mqtt", server="raftmq1"}
        values: 550x10
      - series: haproxy_server_limit_sessions{job="raftmq-balancer", instance="well", proxy="mqtt", server="raftmq2"}
        values: 550x10
      - series: haproxy_server_limit_sessions{job="raftmq-balancer", instance="well", proxy="mqtt", server="raftmq3"}
        values: 550x10
      - series: haproxy_frontend_current_sessions{job="raftmq-balancer", instance="ports", proxy="mqtt"}
        values: 881x10
      - series: haproxy_frontend_limit_sessions{job="raftmq-balancer", instance="ports", proxy="mqtt"}
        values: 1200x10
      - series: haproxy_process_max_connections{job="raftmq-balancer", instance="ports"}
        values: 1310x10
      - series: haproxy_server_limit_sessions{job="raftmq-balancer", instance="ports", proxy="mqtt", server="raftmq1"}
        values: 550x10
      - series: haproxy_server_limit_sessions{job="raftmq-balancer", instance="ports", proxy="mqtt", server="raftmq2"}
        values: 550x10
      - series: haproxy_server_limit_sessions{job="raftmq-balancer", instance="ports", proxy="mqtt", server="raftmq3"}
        values: 550x10
      - series: haproxy_frontend_current_sessions{job="raftmq-balancer", instance="maxconn", proxy="mqtt"}
        values: 961x10
      - series: haproxy_frontend_limit_sessions{job="raftmq-balancer", instance="maxconn", proxy="mqtt"}
        values: 1200x10
      - series: haproxy_process_max_connections{job="raftmq-balancer", instance="maxconn"}
        values: 1310x10
      - series: haproxy_server_limit_sessions{job="raftmq-balancer", instance="maxconn", proxy="mqtt", server="raftmq1"}
        values: 550x10
      - series: haproxy_server_limit_sessions{job="raftmq-balancer", instance="maxconn", proxy="mqtt", server="raftmq2"}
        values: 550x10
      - series: haproxy_server_limit_sessions{job="raftmq-balancer", instance="maxconn", proxy="mqtt", server="raftmq3"}
        values: 550x10
      - series: haproxy_server_limit_sessions{job="raftmq-balancer", instance="maxconn", proxy="mqtt", server="raftmq4"}
        values: 550x10
      - series: haproxy_server_limit_sessions{job="raftmq-balancer", instance="maxconn", proxy="mqtt", server="raftmq5"}
        values: 550x10
      - series: haproxy_frontend_current_sessions{job="raftmq-balancer", instance="files", proxy="mqtt"}
        values: 401x10
      - series: haproxy_frontend_limit_sessions{job="raftmq-balancer", instance="files", proxy="mqtt"}
        values: 1200x10
      - series: haproxy_process_max_connections{job="raftmq-balancer", instance="files"}
        values: 500x10
      - series: haproxy_server_limit_sessions{job="raftmq-balancer", instance="files", proxy="mqtt", server="raftmq1"}
        values: 550x10
      - series: haproxy_server_limit_sessions{job="raftmq-balancer", instance="files", proxy="mqtt", server="raftmq2"}
        values: 550x10
      - series: haproxy_server_limit_sessions{job="raftmq-balancer", instance="files", proxy="mqtt", server="raftmq3"}
        values: 550x10
      - series: haproxy_frontend_current_sessions{job="raftmq-balancer", instance="alone", proxy="mqtt"}
        values: 441x10
      - series: haproxy_frontend_limit_sessions{job="raftmq-balancer", instance="alone", proxy="mqtt"}
        values: 1200x10
      - series: haproxy_process_max_connections{job="raftmq-balancer", instance="alone"}
        values: 1310x10
      - series: haproxy_server_limit_sessions{job="raftmq-balancer", instance="alone", proxy="mqtt", server="raftmq1"}
        values: 550x10
    alert_rule_test:
      - alertname: RaftmqLoadBalancerNearLimit
        eval_time: 9m
        exp_alerts:
          - exp_labels: { severity: ticket, job: raftmq-balancer, instance: ports }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqloadbalancernearlimit
              summary: The load balancer ports has 881 clients, near its limit
              description: The limits are its open files, and its ports to the nodes that remain when one is down.
          - exp_labels: { severity: ticket, job: raftmq-balancer, instance: maxconn }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqloadbalancernearlimit
              summary: The load balancer maxconn has 961 clients, near its limit
              description: The limits are its open files, and its ports to the nodes that remain when one is down.
          - exp_labels: { severity: ticket, job: raftmq-balancer, instance: files }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqloadbalancernearlimit
              summary: The load balancer files has 401 clients, near its limit
              description: The limits are its open files, and its ports to the nodes that remain when one is down.
          - exp_labels: { severity: ticket, job: raftmq-balancer, instance: alone }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqloadbalancernearlimit
              summary: The load balancer alone has 441 clients, near its limit
              description: The limits are its open files, and its ports to the nodes that remain when one is down.

  - name: a bridge that moves to another node, and one that drops a message and then stops
    interval: 1m
    input_series:
      - series: raftmq_bridge_connected{instance="m1:6060", bridge="good", entry="g"}
        values: 1x2 0x17
      - series: raftmq_bridge_connected{instance="m2:6060", bridge="good", entry="g"}
        values: 0x3 1x16
      - series: raftmq_bridge_dropped_total{instance="m2:6060", bridge="good", entry="g", reason="loop"}
        values: 0+5x20
      - series: raftmq_bridge_connected{instance="m1:6060", bridge="bad", entry="b"}
        values: 1x2 0x17
      - series: raftmq_bridge_stalled_seconds{instance="m1:6060", bridge="bad", entry="b"}
        values: 0x2 60+60x17
      - series: raftmq_bridge_backlog_messages{instance="m1:6060", bridge="bad", entry="b"}
        values: 0x2 60000x17
      - series: raftmq_bridge_dropped_total{instance="m1:6060", bridge="bad", entry="b", reason="refused"}
        values: 0 1x19
    alert_rule_test:
      - alertname: RaftmqBridgeDown
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: ticket, escalates: bridge, bridge: bad, entry: b }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqbridgedown
              summary: "The bridge bad is not connected"
              description: raftmq ctl doctor says why. Messages wait until the bridge's queue or stream is full.
      - alertname: RaftmqBridgeStalled
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: ticket, escalates: bridge, bridge: bad, entry: b }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqbridgestalled
              summary: "The bridge bad has messages and makes no progress"
              description: raftmq ctl doctor names the oldest message and the last error.
      - alertname: RaftmqBridgeBacklog
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: ticket, bridge: bad, entry: b }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqbridgebacklog
              summary: "60000 messages wait for the bridge bad"
              description: A full queue drops messages. The other broker or the link is too slow.
      - alertname: RaftmqBridgeDrops
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: ticket, bridge: bad, reason: refused }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqbridgedrops
              summary: "The bridge bad has dropped messages: refused"
              description: The log and last_dropped in the plugin's attributes name the topic.

  - name: a bridge whose stream fills during an outage, and one that keeps up with a busy stream
    interval: 1m
    input_series:
      - series: raftmq_bridge_backlog_messages{instance="m1:6060", bridge="cut", entry="$bridge:stream:cut:up"}
        values: 900000x70
      - series: raftmq_bridge_backlog_seconds{instance="m1:6060", bridge="cut", entry="$bridge:stream:cut:up"}
        values: 0+60x70
      - series: raftmq_bridge_stream_full_in_seconds{instance="m1:6060", bridge="cut", entry="$bridge:stream:cut:up"}
        values: 25000-60x70
      - series: raftmq_bridge_backlog_seconds{instance="m1:6060", bridge="busy", entry="$bridge:stream:busy:up"}
        values: 1x70
      - series: raftmq_bridge_stream_full_in_seconds{instance="m1:6060", bridge="busy", entry="$bridge:stream:busy:up"}
        values: 600x70
    alert_rule_test:
      - alertname: RaftmqBridgeBacklog
        eval_time: 30m
        exp_alerts: []
      - alertname: RaftmqBridgeStreamFills
        eval_time: 30m
        exp_alerts: []
      - alertname: RaftmqBridgeStreamFills
        eval_time: 65m
        exp_alerts:
          - exp_labels: { severity: ticket, escalates: bridge, bridge: cut, entry: "$bridge:stream:cut:up" }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqbridgestreamfills
              summary: The stream of the bridge cut is full within six hours
              description: It then drops unsent messages, or refuses publishers. Repair the network link, or raise the limits of the stream.
      - alertname: RaftmqBridgeLate
        eval_time: 65m
        exp_alerts:
          - exp_labels: { severity: ticket, bridge: cut, entry: "$bridge:stream:cut:up" }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqbridgelate
              summary: The bridge cut is over an hour behind its stream
              description: raftmq ctl doctor says why, and when the stream is full.

  # Time begins at 0 here, and so do the starts.
  - name: a node that starts every ten minutes, one that started once, and one that runs all the time
    interval: 1m
    input_series:
      - series: raftmq_process_start_time_seconds{instance="m1:6060"}
        values: 0x9 600x9 1200x9 1800x29
      - series: raftmq_process_start_time_seconds{instance="m2:6060"}
        values: 0x29 1800x29
      - series: raftmq_process_start_time_seconds{instance="m3:6060"}
        values: 0x59
    alert_rule_test:
      - alertname: RaftmqRestarts
        eval_time: 25m
        exp_alerts: []
      - alertname: RaftmqRestarts
        eval_time: 35m
        exp_alerts:
          - exp_labels: { severity: page, instance: "m1:6060" }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqrestarts
              summary: m1:6060 starts again and again
              description: The last lines of its log say why it ended.
      - alertname: RaftmqRestarts
        eval_time: 50m
        exp_alerts: []

  - name: a reader that has stopped is reported before it loses messages; a restart is no loss
    interval: 1m
    input_series:
      - series: raftmq_stream_backlog_ratio{instance="m1:6060",stream="slow"}
        values: 0+0.05x19 1x20
      - series: raftmq_stream_lost_unread_total{instance="m1:6060",stream="slow"}
        values: 0x20 100+100x19
      - series: raftmq_stream_backlog_ratio{instance="m1:6060",stream="fine"}
        values: 0.06x40
      - series: raftmq_stream_lost_unread_total{instance="m1:6060",stream="fine"}
        values: 7x40
      - series: raftmq_stream_lost_unread_total{instance="m2:6060",stream="fine"}
        values: 7x20 3 7x18
    alert_rule_test:
      - alertname: RaftmqStreamReaderAtRisk
        eval_time: 15m
        exp_alerts: []
      - alertname: RaftmqStreamReaderAtRisk
        eval_time: 18m
        exp_alerts:
          - exp_labels: { severity: ticket, escalates: consumer, stream: slow }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqstreamreaderatrisk
              summary: "A reader of the stream slow is about to lose messages, or to block publishers"
              description: raftmq ctl stream readers names it. Start it, remove it, or raise the limits of the stream.
      - alertname: RaftmqStreamLosesUnread
        eval_time: 18m
        exp_alerts: []
      - alertname: RaftmqStreamLosesUnread
        eval_time: 25m
        exp_alerts:
          - exp_labels: { severity: ticket, stream: slow }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqstreamlosesunread
              summary: "The stream slow has dropped messages that a reader had not read"
              description: raftmq ctl stream readers shows how many each reader has missed.

  - name: a stream that refuses and drops, and a node that cannot repair, beside ones that are well
    interval: 1m
    input_series:
      - series: raftmq_stream_refused_total{instance="m1:6060",stream="slow"}
        values: 0+1x20
      - series: raftmq_stream_refused_total{instance="m1:6060",stream="fine"}
        values: 5x20
      - series: raftmq_stream_dropped_total{instance="m1:6060",stream="slow"}
        values: 0+1x20
      - series: raftmq_stream_dropped_total{instance="m1:6060",stream="fine"}
        values: 5x20
      - series: raftmq_streams_damaged_segments{instance="m1:6060"}
        values: 2x20
      - series: raftmq_streams_damaged_segments{instance="m2:6060"}
        values: 0 1 0x18
    alert_rule_test:
      - alertname: RaftmqStreamRefuses
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: ticket, escalates: consumer, stream: slow }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqstreamrefuses
              summary: "The stream slow refuses publishers"
              description: The stream or the disks are full. raftmq ctl doctor says which.
      - alertname: RaftmqStreamDrops
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: ticket, stream: slow }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqstreamdrops
              summary: "The stream slow has left out QoS 0 messages or wills"
              description: The stream or the disks were full, or the log was congested.
      - alertname: RaftmqStreamDamaged
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: page, instance: "m1:6060" }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqstreamdamaged
              summary: "m1:6060 cannot repair 2 files of streams"
              description: Its log names the files. raftmq ctl doctor shows whether it is still fetching them.

  - name: a connector that fails, beside one that is paused and one with a short outage
    interval: 1m
    input_series:
      - series: raftmq_connector_state{instance="m1:6060",connector="down",state="retrying"}
        values: 1x3 stale
      - series: raftmq_connector_state{instance="m2:6060",connector="down",state="misconfigured"}
        values: _x4 1x20
      - series: raftmq_connector_state{instance="m1:6060",connector="brief",state="retrying"}
        values: 0x17 1 1 1 0
      - series: raftmq_connector_lag_seconds{instance="m1:6060",connector="down"}
        values: 0+60x20
      - series: raftmq_connector_lag_seconds{instance="m1:6060",connector="paused"}
        values: 0+60x20
      - series: raftmq_connector_paused{instance="m1:6060",connector="down"}
        values: 0x20
      - series: raftmq_connector_paused{instance="m1:6060",connector="paused"}
        values: 1x20
      - series: raftmq_connector_backlog_ratio{instance="m1:6060",connector="down"}
        values: 0+0.05x20
      - series: raftmq_connector_backlog_ratio{instance="m1:6060",connector="paused"}
        values: 0.7x20
      - series: raftmq_connector_waiting_dead_letters{instance="m1:6060",connector="down"}
        values: 3x20
      - series: raftmq_connector_waiting_dead_letters{instance="m1:6060",connector="brief"}
        values: 0x20
      - series: raftmq_connector_missed_total{instance="m1:6060",connector="down"}
        values: 0x17 10 20 30
      - series: raftmq_connector_missed_total{instance="m1:6060",connector="brief"}
        values: 7x20
      - series: raftmq_connector_dropped_total{instance="m1:6060",connector="down"}
        values: 0+1x20
      - series: raftmq_connector_forgotten_total{instance="m1:6060",connector="down"}
        values: 0x17 5x3
      - series: raftmq_connector_forgotten_total{instance="m1:6060",connector="brief"}
        values: 5x20
    alert_rule_test:
      - alertname: RaftmqConnectorFails
        eval_time: 4m
        exp_alerts: []
      - alertname: RaftmqConnectorFails
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: ticket, escalates: connector, connector: down }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqconnectorfails
              summary: "The connector down has failed for 5 minutes"
              description: Its messages wait. raftmq ctl connector show names the error.
      - alertname: RaftmqConnectorBehind
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: ticket, connector: down }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqconnectorbehind
              summary: "Messages have waited for the connector down for more than 5 minutes"
              description: Its target is down or too slow. raftmq ctl connector list shows whether the lag falls.
      - alertname: RaftmqConnectorNearlyFull
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: ticket, escalates: connector, connector: down }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqconnectornearlyfull
              summary: "The connector down is about to block publishers, or to lose messages"
              description: Unsent messages fill its stream. Let it send, or raise the limit with raftmq ctl connector set.
      - alertname: RaftmqConnectorDeadLetters
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: ticket, connector: down }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqconnectordeadletters
              summary: "The connector down has 3 dead letters"
              description: raftmq ctl connector dead-letters shows the reasons. Resend or discard them.
      - alertname: RaftmqConnectorMisses
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: ticket, escalates: connector, connector: down }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqconnectormisses
              summary: "Messages were dropped before the connector down had sent them"
              description: Its stream drops the oldest messages at its limit. Raise the limit, or let it refuse publishers.
      - alertname: RaftmqConnectorDrops
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: ticket, connector: down }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqconnectordrops
              summary: "The stream of the connector down has left out QoS 0 messages or wills"
              description: The stream or the disks were full, or the log was congested.
      - alertname: RaftmqConnectorTargetForgets
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: ticket, connector: down }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqconnectortargetforgets
              summary: "The target of the connector down has lost messages that it had confirmed"
              description: The database was restored, or has failed over. The connector sends them again, if its stream has them.

  - name: one clock falls behind
    interval: 1m
    input_series:
      - series: 'raftmq_clock_ahead_seconds{instance="one"}'
        values: 0+0x10
      - series: 'raftmq_clock_ahead_seconds{instance="two"}'
        values: 0 0 -120+0x8
      - series: 'raftmq_clock_jumps_total{instance="one"}'
        values: 0+0x10
      - series: 'raftmq_clock_jumps_total{instance="two"}'
        values: 0 0 1+0x8
    alert_rule_test:
      - alertname: RaftmqClockWrong
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: ticket, instance: two }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqclockwrong
              summary: "The clock of two is wrong by 2m 0s"
              description: The node uses the cluster's time, but checks certificates and tokens by its own clock.
      - alertname: RaftmqClockJumped
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: ticket, instance: two }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqclockjumped
              summary: "The clock of two has jumped"
              description: Nothing expires for that. raftmq ctl doctor tells whether the times of streams need a repair.

  - name: a group stands still, and two nodes see it
    interval: 1m
    input_series:
      - series: 'raftmq_consumer_stalled_seconds{instance="one", kind="stream_group", name="billing", source="telemetry"}'
        values: _ 60+60x4 stale
      - series: 'raftmq_consumer_stalled_seconds{instance="two", kind="stream_group", name="billing", source="telemetry"}'
        values: _ 55+60x4 stale
    alert_rule_test:
      - alertname: RaftmqConsumerStalled
        eval_time: 3m
        exp_alerts:
          - exp_labels: { severity: ticket, escalates: consumer, kind: stream_group, name: billing, source: telemetry }
            exp_annotations:
              runbook: docs/tasks/troubleshooting.md#raftmqconsumerstalled
              summary: "Messages wait for the stream_group billing"
              description: It has not advanced, or has been falling behind, for 3m 0s. raftmq ctl doctor names the oldest message and the cause.
      - alertname: RaftmqConsumerStalled
        eval_time: 7m

  - name: a healthy cluster silences no other one, whichever label tells them apart
    interval: 1m
    input_series:
      - { series: 'raftmq_has_leader{job="raftmq"}', values: 1x10 }
      - { series: 'raftmq_has_leader{job="raftmq", cluster="south"}', values: 0x10 }
      - { series: 'raftmq_has_leader{job="raftmq", namespace="test"}', values: 0x10 }
      - { series: 'raftmq_has_leader{job="mqtt"}', values: 0x10 }
      - { series: 'raftmq_bridge_connected{job="raftmq", bridge="b", entry="e"}', values: 1x10 }
      - { series: 'raftmq_bridge_connected{job="raftmq", cluster="south", bridge="b", entry="e"}', values: 0x10 }
      - { series: 'raftmq_bridge_connected{job="raftmq", namespace="test", bridge="b", entry="e"}', values: 0x10 }
      - { series: 'raftmq_bridge_connected{job="mqtt", bridge="b", entry="e"}', values: 0x10 }
      - { series: 'raftmq_connector_backlog_ratio{job="raftmq", connector="c"}', values: 0x10 }
      - { series: 'raftmq_connector_backlog_ratio{job="raftmq", cluster="south", connector="c"}', values: 0.9x10 }
      - { series: 'raftmq_connector_backlog_ratio{job="raftmq", namespace="test", connector="c"}', values: 0.9x10 }
      - { series: 'raftmq_connector_backlog_ratio{job="mqtt", connector="c"}', values: 0.9x10 }
      - { series: 'raftmq_connector_waiting_dead_letters{job="raftmq", connector="c"}', values: 0x10 }
      - { series: 'raftmq_connector_waiting_dead_letters{job="raftmq", cluster="south", connector="c"}', values: 3x10 }
      - { series: 'raftmq_connector_waiting_dead_letters{job="raftmq", namespace="test", connector="c"}', values: 3x10 }
      - { series: 'raftmq_connector_waiting_dead_letters{job="mqtt", connector="c"}', values: 3x10 }
    promql_expr_test:
      - expr: count by (job, namespace, cluster) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{job="raftmq", cluster="south"}', value: 6 }
          - { labels: '{job="raftmq", namespace="test"}', value: 6 }
          - { labels: '{job="mqtt"}', value: 6 }

  - name: a node stops answering in a job of any name, which also has other programs
    interval: 1m
    input_series:
      - { series: 'up{job="pods", instance="m1:6060"}', values: 1x4 0x60 }
      - { series: 'raftmq_ready{job="pods", instance="m1:6060", node="1"}', values: 1x4 stale }
      - { series: 'up{job="pods", instance="m1:9100"}', values: 1x4 0x60 }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="RaftmqNodeDown", alertstate="firing"})
        eval_time: 60m
        exp_samples:
          - { labels: '{instance="m1:6060"}', value: 1 }

  - name: an outage of a database pages once, for two connectors and their stream
    interval: 1m
    input_series:
      - series: raftmq_connector_state{connector="a", state="retrying"}
        values: 0x1 1x30
      - series: raftmq_connector_state{connector="b", state="retrying"}
        values: 0x1 1x30
      - series: raftmq_consumer_stalled_seconds{kind="connector", name="a"}
        values: 0x2 60+60x29
      - series: raftmq_connector_backlog_ratio{connector="a"}
        values: 0x9 1x21
      - series: raftmq_connector_server{connector="a", server_of="a"}
        values: 1x31
      - series: raftmq_connector_server{connector="b", server_of="a"}
        values: 1x31
      - series: raftmq_connector_stream{connector="b", stream="s"}
        values: 1x31
      - series: raftmq_stream_backlog_ratio{stream="s"}
        values: 0x9 1x21
      - series: raftmq_stream_refused_total{stream="s"}
        values: 0x11 5+5x19
      - series: raftmq_doctor_critical_findings{code="connector_full"}
        values: 0x11 2x19
      - series: raftmq_doctor_critical_findings{code="stream_full"}
        values: 0x11 1x19
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 3m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 4m
        exp_samples: [{ labels: '{alertname="RaftmqConnectorsAtRisk"}', value: 1 }]
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 25m
        exp_samples: [{ labels: '{alertname="RaftmqConnectorsAtRisk"}', value: 1 }]

  - name: a second cause of each kind pages while the first still does
    interval: 1m
    input_series:
      - series: raftmq_queues_behind
        values: 1x30
      - series: raftmq_ready
        values: 1x30
      - series: raftmq_queues_lack_disk
        values: 0x19 1x10
      - series: raftmq_bridge_connected{bridge="test"}
        values: 0x30
      - series: raftmq_consumer_stalled_seconds{kind="bridge", name="test", source="e"}
        values: 70x30
      - series: raftmq_bridge_connected{bridge="plant"}
        values: 1x19 0x10
      - series: raftmq_connector_state{connector="a", state="retrying"}
        values: 1x30
      - series: raftmq_connector_state{connector="b", state="retrying"}
        values: 0x19 1x10
      - series: raftmq_connector_server{connector="a", server_of="a"}
        values: 1x30
      - series: raftmq_connector_server{connector="b", server_of="b"}
        values: 1x30
      - series: raftmq_stream_backlog_ratio{stream="s"}
        values: 1x30
      - series: raftmq_consumer_stalled_seconds{kind="stream_group", name="g", source="s"}
        values: 70x30
      - series: raftmq_consumer_stalled_seconds{kind="session", name="billing"}
        values: 0x19 70x10
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 19m
        exp_samples:
          - { labels: '{alertname="RaftmqLimitNear"}', value: 1 }
          - { labels: '{alertname="RaftmqBridgesAtRisk"}', value: 1 }
          - { labels: '{alertname="RaftmqConnectorsAtRisk"}', value: 1 }
          - { labels: '{alertname="RaftmqConsumersAtRisk"}', value: 1 }
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - { labels: '{alertname="RaftmqLimitNear"}', value: 2 }
          - { labels: '{alertname="RaftmqBridgesAtRisk"}', value: 2 }
          - { labels: '{alertname="RaftmqConnectorsAtRisk"}', value: 2 }
          - { labels: '{alertname="RaftmqConsumersAtRisk"}', value: 2 }

  - name: expired certificates page once while the nodes serve
    interval: 1m
    input_series:
      - series: raftmq_doctor_critical_findings{instance="m1", code="certificate_expired"}
        values: 1x10
      - series: raftmq_doctor_critical_findings{instance="m2", code="certificate_expired"}
        values: 1x10
      - series: raftmq_doctor_critical_findings{instance="m3", code="certificate_expired"}
        values: 1x10
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 2m
        exp_samples: [{ labels: '{alertname="RaftmqCriticalFinding"}', value: 1 }]
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 9m
        exp_samples: [{ labels: '{alertname="RaftmqCriticalFinding"}', value: 1 }]

  - name: expired certificates that keep the nodes apart page once, too
    interval: 1m
    input_series:
      - series: raftmq_doctor_critical_findings{instance="m1", code="certificate_expired"}
        values: 1x10
      - series: raftmq_doctor_critical_findings{instance="m1", code="no_quorum"}
        values: 1x10
      - series: raftmq_has_leader{instance="m1"}
        values: 0x10
      - series: raftmq_ready{instance="m1"}
        values: 0x10
      - series: raftmq_doctor_critical_findings{instance="m2", code="certificate_expired"}
        values: 1x10
      - series: raftmq_doctor_critical_findings{instance="m2", code="no_quorum"}
        values: 1x10
      - series: raftmq_has_leader{instance="m2"}
        values: 0x10
      - series: raftmq_ready{instance="m2"}
        values: 0x10
      - series: haproxy_backend_active_servers{job="raftmq-balancer", proxy="mqtt"}
        values: 0x10
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 1m
        exp_samples: [{ labels: '{alertname="RaftmqNoLeader"}', value: 1 }]
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 9m
        exp_samples: [{ labels: '{alertname="RaftmqNoLeader"}', value: 1 }]

  - name: planned stops are no restarts, and three failures after one are
    interval: 1m
    input_series:
      - series: raftmq_process_start_time_seconds
        values: 0x4 300x4 600x4 900x4 1200x4 1500x4 1800x9
      - series: raftmq_process_start_planned
        values: 1x19 0x19
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 19m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 29m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{ labels: '{alertname="RaftmqRestarts"}', value: 1 }]

  # Each cause that is a ticket with the label escalates pages in the round in which the ticket fires.
  - name: a full share of memory pages
    interval: 1m
    input_series:
      - series: raftmq_memory_used_bytes{part="table"}
        values: 9x9
      - series: raftmq_memory_limit_bytes{part="table"}
        values: 10x9
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 0m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 1m
        exp_samples: [{ labels: '{alertname="RaftmqLimitNear"}', value: 1 }]

  - name: full queues pages
    interval: 1m
    input_series:
      - series: raftmq_memory_used_bytes{part="queues"}
        values: 9x9
      - series: raftmq_memory_limit_bytes{part="queues"}
        values: 10x9
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 0m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 1m
        exp_samples: [{ labels: '{alertname="RaftmqLimitNear"}', value: 1 }]

  - name: queues without disk space pages
    interval: 1m
    input_series:
      - series: raftmq_queues_lack_disk
        values: 1x9
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 0m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 1m
        exp_samples: [{ labels: '{alertname="RaftmqLimitNear"}', value: 1 }]

  - name: a node that is behind pages
    interval: 1m
    input_series:
      - series: raftmq_queues_behind
        values: 1x9
      - series: raftmq_ready
        values: 1x9
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 0m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 1m
        exp_samples: [{ labels: '{alertname="RaftmqLimitNear"}', value: 1 }]

  - name: a full link pages
    interval: 1m
    input_series:
      - series: raftmq_link_queue_bytes
        values: 9x9
      - series: raftmq_link_window_bytes
        values: 10x9
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 0m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 1m
        exp_samples: [{ labels: '{alertname="RaftmqLimitNear"}', value: 1 }]

  - name: a full disk pages
    interval: 1m
    input_series:
      - series: raftmq_disk_free_bytes
        values: 1x9
      - series: raftmq_disk_bytes
        values: 100x9
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 5m
        exp_samples: [{ labels: '{alertname="RaftmqLimitNear"}', value: 1 }]

  - name: many sockets pages
    interval: 1m
    input_series:
      - series: raftmq_sockets
        values: 95x9
      - series: raftmq_sockets_limit
        values: 100x9
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 5m
        exp_samples: [{ labels: '{alertname="RaftmqLimitNear"}', value: 1 }]

  - name: a failing connector pages
    interval: 1m
    input_series:
      - series: raftmq_connector_state{state="retrying"}
        values: 1x9
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 4m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 5m
        exp_samples: [{ labels: '{alertname="RaftmqConnectorsAtRisk"}', value: 1 }]

  - name: a full connector pages
    interval: 1m
    input_series:
      - series: raftmq_connector_backlog_ratio
        values: 0.9x9
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 0m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 1m
        exp_samples: [{ labels: '{alertname="RaftmqConnectorsAtRisk"}', value: 1 }]

  - name: a connector that has missed messages pages
    interval: 1m
    input_series:
      - series: raftmq_connector_missed_total
        values: 0x15 7x5
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 15m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 16m
        exp_samples: [{ labels: '{alertname="RaftmqConnectorsAtRisk"}', value: 1 }]

  - name: a critical finding about a connector pages
    interval: 1m
    input_series:
      - series: raftmq_doctor_critical_findings{code="connector_held"}
        values: 1x9
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 1m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 2m
        exp_samples: [{ labels: '{alertname="RaftmqConnectorsAtRisk"}', value: 1 }]

  - name: a bridge that is down pages
    interval: 1m
    input_series:
      - series: raftmq_bridge_connected
        values: 0x9
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 1m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 2m
        exp_samples: [{ labels: '{alertname="RaftmqBridgesAtRisk"}', value: 1 }]

  - name: a bridge that is stalled pages
    interval: 1m
    input_series:
      - series: raftmq_bridge_stalled_seconds
        values: 0 130x9
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 0m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 1m
        exp_samples: [{ labels: '{alertname="RaftmqBridgesAtRisk"}', value: 1 }]

  - name: a bridge whose stream fills pages
    interval: 1m
    input_series:
      - series: raftmq_bridge_stream_full_in_seconds
        values: 600x9
      - series: raftmq_bridge_backlog_seconds
        values: 0 400x9
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 0m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 1m
        exp_samples: [{ labels: '{alertname="RaftmqBridgesAtRisk"}', value: 1 }]

  - name: a backlog at risk pages
    interval: 1m
    input_series:
      - series: raftmq_queues_first_loss_in_seconds
        values: 600x9
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 1m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 2m
        exp_samples: [{ labels: '{alertname="RaftmqConsumersAtRisk"}', value: 1 }]

  - name: a stalled consumer pages
    interval: 1m
    input_series:
      - series: raftmq_consumer_stalled_seconds{kind="session"}
        values: 70x9
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 0m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 1m
        exp_samples: [{ labels: '{alertname="RaftmqConsumersAtRisk"}', value: 1 }]

  - name: a reader at risk pages
    interval: 1m
    input_series:
      - series: raftmq_stream_backlog_ratio{stream="s"}
        values: 0.9x9
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 0m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 1m
        exp_samples: [{ labels: '{alertname="RaftmqConsumersAtRisk"}', value: 1 }]

  - name: a stream that refuses pages
    interval: 1m
    input_series:
      - series: raftmq_stream_refused_total{stream="s"}
        values: 0 5x9
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 0m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 1m
        exp_samples: [{ labels: '{alertname="RaftmqConsumersAtRisk"}', value: 1 }]

  - name: a full stream pages
    interval: 1m
    input_series:
      - series: raftmq_doctor_critical_findings{code="stream_full"}
        values: 1x9
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 1m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 2m
        exp_samples: [{ labels: '{alertname="RaftmqConsumersAtRisk"}', value: 1 }]

  - name: a mistake in the access rules pages
    interval: 1m
    input_series:
      - series: raftmq_doctor_access_findings
        values: 1x9
      - series: raftmq_doctor_critical_findings{code="access_mistake"}
        values: 1x9
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 1m
        exp_samples: []
      - expr: count by (alertname) (ALERTS{severity="page", alertstate="firing"})
        eval_time: 2m
        exp_samples: [{ labels: '{alertname="RaftmqCriticalFinding"}', value: 1 }]
