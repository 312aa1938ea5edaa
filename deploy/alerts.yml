# What is worth waking up for (severity page), and what can wait for the morning (severity ticket).
#
# The targets with equal labels job, namespace and cluster are one cluster, so each aggregation keeps these three.
#
# One cause gives one page. So a ticket with the label escalates names one limit, connector, bridge or consumer, and an alert
# at the end of this file pages once for all tickets of one cause. Those must stay last: they read the alerts of the same round.
groups:
  - name: raftmq
    rules:
      - alert: RaftmqNodeDown
        # In a job of another name, a target is a node if it has exported a node's metrics within a week.
        expr: up{job="raftmq"} == 0 or (up == 0 and on (job, namespace, cluster, instance) last_over_time(raftmq_ready[7d]))
        for: 1m
        labels:
          severity: page
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqnodedown
          summary: "{{ $labels.instance }} does not answer"
          description: The others serve on. With a majority of the nodes down nobody does.

      - alert: RaftmqNoLeader
        # A node reports a leader only while that leader reaches a majority. If no node answers, RaftmqNodeDown fires.
        expr: sum by (job, namespace, cluster) (raftmq_has_leader) == 0
        for: 30s
        labels:
          severity: page
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqnoleader
          summary: The cluster has no leader
          description: No CONNECT and no SUBSCRIBE is answered. Are a majority of the nodes up, and do they reach each other on port 5363?

      - alert: RaftmqCriticalFinding
        # This also covers a node that has left the service discovery, because the others miss it. Some findings give way
        # to their own pages.
        expr: |
          max by (job, namespace, cluster, code) (raftmq_doctor_critical_findings{code!~"connector_.*|stream_full"}) > 0
            unless on (job, namespace, cluster, code) label_replace(ALERTS{alertname="RaftmqNodeDown", alertstate="firing"}, "code", "node_unreachable", "", "")
            unless on (job, namespace, cluster, code) label_replace(ALERTS{alertname="RaftmqNoLeader", alertstate="firing"}, "code", "no_quorum", "", "")
            unless on (job, namespace, cluster, code) label_replace(ALERTS{alertname="RaftmqNoLeader"}, "code", "certificate_expired", "", "")
        for: 2m
        labels:
          severity: page
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqcriticalfinding
          summary: "The doctor has a critical finding: {{ $labels.code }}"
          description: raftmq ctl doctor names the problem, its start and its remedy.

      - alert: RaftmqClusterVanished
        # Targets that leave the service discovery have no up == 0. The alert lasts for a day.
        expr: |
          count by (job, namespace, cluster) (last_over_time(raftmq_ready[1d]))
          unless on (job, namespace, cluster) (raftmq_ready or ALERTS{alertname="RaftmqNodeDown"})
        for: 2m
        labels:
          severity: page
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqclustervanished
          summary: No node of the cluster is a target any more
          description: Check its pods and the service discovery. Silence this alert if the cluster was deleted or renamed.

      - alert: RaftmqLoadBalancerDown
        # The job scrapes HAProxy, or probes the MQTT port of any other load balancer with the blackbox exporter. Without a leader,
        # no balancer has a ready node.
        expr: |
          min by (job, namespace, cluster, instance) (
            {__name__=~"up|probe_success", job="raftmq-balancer"} == 0
            or (haproxy_backend_active_servers{job="raftmq-balancer", proxy=~"|mqtt.*"} == 0
              unless on (job, namespace, cluster)
                label_replace(ALERTS{alertname="RaftmqNoLeader", alertstate="firing"}, "job", "raftmq-balancer", "", "")))
          or (count by (job, namespace, cluster) (last_over_time(up{job="raftmq-balancer"}[1d])) unless on (job, namespace, cluster) up)
        for: 1m
        labels:
          severity: page
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqloadbalancerdown
          summary: "The load balancer {{ with $labels.instance }}{{ . }} {{ end }}is down, or reaches no node"
          description: Clients cannot connect through it, even if all nodes are healthy.

      - alert: RaftmqNotReady
        # Who is drained was told to be: that is somebody's work, however long it takes. Without a leader, no node is ready.
        expr: >-
          raftmq_ready == 0 unless raftmq_draining == 1
          unless on (job, namespace, cluster) ALERTS{alertname="RaftmqNoLeader", alertstate="firing"}
        for: 1m
        labels:
          severity: page
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqnotready
          summary: "{{ $labels.instance }} takes no clients"
          description: Its /ready says why.

      - alert: RaftmqNodeSlow
        # The other nodes report it, because a slow node may miss its scrapes. Nobody waits for a drained node.
        expr: >-
          max by (job, namespace, cluster, peer) (raftmq_peer_slow) == 1
          unless on (job, namespace, cluster, peer) label_replace(raftmq_draining == 1, "peer", "$1", "node", "(.+)")
        for: 2m
        labels:
          severity: ticket
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqnodeslow
          summary: "Node {{ $labels.peer }} keeps the other nodes waiting"
          description: CONNECT and SUBSCRIBE are slow on all nodes. Check its disk, its CPU and its network.

      - alert: RaftmqLineSlow
        expr: max by (job, namespace, cluster, node, peer) (raftmq_line_slow) == 1
        for: 2m
        labels:
          severity: ticket
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqlineslow
          summary: "The network between nodes {{ $labels.node }} and {{ $labels.peer }} is slow"
          description: CONNECT and SUBSCRIBE are slow on both. Check the network link for packet loss.

      - alert: RaftmqNodeLeftDrained
        # Longer than ordinary maintenance. An interrupted roll-out leaves a node in this state.
        expr: raftmq_draining == 1 unless raftmq_auto_drained == 1
        for: 6h
        labels:
          severity: ticket
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqnodeleftdrained
          summary: "{{ $labels.instance }} has been drained for six hours"
          description: It takes no clients until raftmq ctl undrain.

      - alert: RaftmqNodeAutoDrained
        expr: raftmq_auto_drained == 1
        labels:
          severity: ticket
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqnodeautodrained
          summary: "{{ $labels.instance }} was slow, so the cluster has drained it"
          description: It returns when it is well. Check its disk, its CPU and its network.

      - alert: RaftmqDrainedNodeBehind
        # A node that keeps falling behind is current for moments in between.
        expr: avg_over_time(raftmq_drained_behind[5m]) > 0.5
        for: 5m
        labels:
          severity: ticket
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqdrainednodebehind
          summary: "{{ $labels.instance }} is drained, and does not keep up"
          description: The failure of another node would stall the cluster until this one has caught up.

      - alert: RaftmqAccessMistake
        # Copying a changed password file to all nodes takes a moment. RaftmqCriticalFinding has paged before.
        expr: max by (job, namespace, cluster) (raftmq_doctor_access_findings) > 0
        for: 5m
        labels:
          severity: ticket
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqaccessmistake
          summary: Logins, access rules or tokens have a hole, or differ between the nodes
          description: raftmq ctl doctor names the mistake and its remedy.

      - alert: RaftmqClientsTurnedAway
        # A single burst stays a finding for at most 10 minutes.
        expr: max by (job, namespace, cluster, code) (raftmq_doctor_client_findings) > 0
        for: 15m
        labels:
          severity: ticket
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqclientsturnedaway
          summary: "Clients are refused or disconnected: {{ $labels.code }}"
          description: raftmq ctl doctor names the clients and the reason.

      # The counters of dropped messages as one series, with the label reason.
      - record: raftmq:messages_dropped:total
        expr: label_replace({__name__=~"raftmq_messages_dropped_.+_total"}, "reason", "$1", "__name__", ".+_dropped_(.+)_total")

      - alert: RaftmqMessagesDropped
        # One lost message is enough. Left out: the discards that a publisher, a subscriber or an operator has asked for.
        # increase() misses a loss before a node's first scrape, so the second line finds a counter that appears above 0,
        # and the third one a counter of a process that has just started. One client can be the cause, so nobody is woken.
        expr: |
          increase(raftmq:messages_dropped:total{reason!~"expired|offline|purged|refused|session_ended"}[15m]) > 0
          or (raftmq:messages_dropped:total{reason!~"expired|offline|purged|refused|session_ended"} > 0 unless last_over_time(raftmq:messages_dropped:total[1h] offset 15m))
          or (raftmq:messages_dropped:total{reason!~"expired|offline|purged|refused|session_ended"} > 0 and ignoring (reason) time() - raftmq_process_start_time_seconds < 900)
        labels:
          severity: ticket
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqmessagesdropped
          summary: "{{ $labels.instance }} has dropped messages: {{ $labels.reason }}"
          description: raftmq ctl doctor and the log name the client, the cause and the remedy.

      - alert: RaftmqSessionQueueNearlyFull
        # Only for a number in mqtt.max_queued_messages. With auto, RaftmqQueuesNearlyFull is the warning.
        expr: max by (job, namespace, cluster) (raftmq_queues_fullest_ratio) >= 0.8
        labels:
          severity: ticket
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqsessionqueuenearlyfull
          summary: "The queue of a session is {{ $value | humanizePercentage }} full"
          description: At mqtt.max_queued_messages it drops messages. raftmq ctl doctor names the client.

      - alert: RaftmqSessionExpiresWithMessages
        expr: max by (job, namespace, cluster) (raftmq_queues_expiring_messages) > 0
        labels:
          severity: ticket
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqsessionexpireswithmessages
          summary: "{{ $value }} messages wait for sessions that will expire soon"
          description: They are lost unless their clients connect. raftmq ctl doctor names the next client.

      - alert: RaftmqBacklogAtRisk
        # Only a large backlog has this series, so a sleeping device wakes nobody. Neither does the restart of a consumer.
        expr: min by (job, namespace, cluster) (raftmq_queues_first_loss_in_seconds) < 3600
        for: 2m
        labels:
          severity: ticket
          escalates: consumer
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqbacklogatrisk
          summary: "A large backlog has {{ $value | humanizeDuration }} left before its first loss"
          description: A consumer is offline or too slow. raftmq ctl doctor names it, the limit, and how to gain time.

      - alert: RaftmqOldMessages
        # Raise the threshold if clients are offline for longer by design.
        expr: max by (job, namespace, cluster) (raftmq_queues_oldest_message_age_seconds) > 3600
        labels:
          severity: ticket
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqoldmessages
          summary: "A message has been queued for {{ $value | humanizeDuration }}"
          description: A subscriber is offline, or does not acknowledge. raftmq ctl clients --sort queue shows the longest queues.

      - alert: RaftmqMemoryNearlyFull
        # Every node holds the cluster state, so it is one alert for the cluster. The queues have RaftmqQueuesNearlyFull,
        # and caches and connectors may fill their shares.
        expr: |
          max by (job, namespace, cluster, part) (raftmq_memory_used_bytes{part="table"} / raftmq_memory_limit_bytes) >= 0.8
          or raftmq_memory_used_bytes{part!~"table|queues|caches|connectors"} / raftmq_memory_limit_bytes >= 0.8
        for: 1m
        labels:
          severity: ticket
          escalates: limit
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqmemorynearlyfull
          summary: "The part {{ $labels.part }} of the memory budget is {{ $value | humanizePercentage }} full"
          description: At its limit, clients are refused, slowed or disconnected. raftmq ctl doctor has advice; see docs/reference/memory.md.

      - alert: RaftmqQueueGrows
        expr: deriv(raftmq_message_queues[15m]) > 0 and raftmq_message_queues > 10000
        for: 30m
        labels:
          severity: ticket
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqqueuegrows
          summary: "{{ $labels.instance }} queues {{ $value }} more messages each second"
          description: Clients read more slowly than is published for them; beyond mqtt.max_queued_messages for each session messages are dropped.

      - alert: RaftmqQueuesNearlyFull
        # Every node holds all queues, so this is one alert for the cluster.
        expr: max by (job, namespace, cluster) (raftmq_memory_used_bytes{part="queues"} / raftmq_memory_limit_bytes) > 0.8
        for: 1m
        labels:
          severity: ticket
          escalates: limit
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqqueuesnearlyfull
          summary: "The queues of persistent sessions use {{ $value | humanizePercentage }} of their memory"
          description: Near mqtt.max_queued_bytes, the largest queues drop messages or their publishers are refused. raftmq ctl clients --sort queue shows the longest queues.

      - alert: RaftmqQueuesLackDisk
        expr: max by (job, namespace, cluster) (raftmq_queues_lack_disk) == 1
        for: 1m
        labels:
          severity: ticket
          escalates: limit
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqqueueslackdisk
          summary: The queues of persistent sessions lack disk space
          description: QoS 1 and 2 messages with a persistent subscriber are refused. Each disk needs room for a snapshot of all queues.

      - alert: RaftmqQueuesBehind
        # A node that does not serve at all is RaftmqNotReady.
        expr: raftmq_queues_behind == 1 and raftmq_ready == 1
        for: 1m
        labels:
          severity: ticket
          escalates: limit
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqqueuesbehind
          summary: "{{ $labels.instance }} is behind with the queues"
          description: It refuses persistent sessions. Its disk, its processor or the network is too slow.

      - alert: RaftmqLinkNearlyFull
        expr: raftmq_link_queue_bytes > 0.8 * raftmq_link_window_bytes
        for: 1m
        labels:
          severity: ticket
          escalates: limit
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqlinknearlyfull
          summary: "The link from {{ $labels.instance }} to node {{ $labels.peer }} is nearly full"
          description: From then on QoS 0 to that node is dropped, and publishers of QoS 1 and 2 wait.

      - alert: RaftmqCertificateExpires
        # Automatic renewal replaces a certificate while a third of its lifetime is left, so this fires only once it is overdue.
        expr: >-
          count by (job, namespace, cluster) (
            (raftmq_certificate_expiry_time_seconds - time()) / 86400 < 21
            unless raftmq_certificate_expiry_time_seconds - time() > raftmq_certificate_lifetime_seconds / 4)
        for: 5m
        labels:
          severity: ticket
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqcertificateexpires
          summary: "Certificates expire within 21 days, or have expired: {{ $value }}"
          description: raftmq ctl doctor names them, and the command that renews them.

      - alert: RaftmqCertificateNotReloaded
        expr: raftmq_certificate_reload_failed == 1
        for: 5m
        labels:
          severity: ticket
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqcertificatenotreloaded
          summary: "On {{ $labels.instance }}, {{ $labels.owner }} cannot use its changed certificate files"
          description: The old certificates and revocation lists stay in force. raftmq ctl doctor says why.

      - alert: RaftmqBridgeDown
        # One node runs an entry, and the others report 0.
        expr: max by (job, namespace, cluster, bridge, entry) (raftmq_bridge_connected) == 0
        for: 2m
        labels:
          severity: ticket
          escalates: bridge
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqbridgedown
          summary: "The bridge {{ $labels.bridge }} is not connected"
          description: raftmq ctl doctor says why. Messages wait until the bridge's queue or stream is full.

      - alert: RaftmqBridgeStalled
        expr: max by (job, namespace, cluster, bridge, entry) (raftmq_bridge_stalled_seconds) > 120
        labels:
          severity: ticket
          escalates: bridge
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqbridgestalled
          summary: "The bridge {{ $labels.bridge }} has messages and makes no progress"
          description: raftmq ctl doctor names the oldest message and the last error.

      - alert: RaftmqBridgeBacklog
        # A bridge with a stream is made for long outages, and has alerts of its own.
        expr: max by (job, namespace, cluster, bridge, entry) (raftmq_bridge_backlog_messages{entry!~".bridge:stream:.*"}) > 50000
        for: 5m
        labels:
          severity: ticket
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqbridgebacklog
          summary: "{{ $value }} messages wait for the bridge {{ $labels.bridge }}"
          description: A full queue drops messages. The other broker or the link is too slow.

      - alert: RaftmqBridgeLate
        expr: max by (job, namespace, cluster, bridge, entry) (raftmq_bridge_backlog_seconds) > 3600
        labels:
          severity: ticket
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqbridgelate
          summary: "The bridge {{ $labels.bridge }} is over an hour behind its stream"
          description: raftmq ctl doctor says why, and when the stream is full.

      - alert: RaftmqBridgeStreamFills
        # A busy stream is always near its end. That only matters to a bridge that is behind.
        expr: >-
          min by (job, namespace, cluster, bridge, entry) (raftmq_bridge_stream_full_in_seconds) < 6 * 3600
          and max by (job, namespace, cluster, bridge, entry) (raftmq_bridge_backlog_seconds) > 300
        labels:
          severity: ticket
          escalates: bridge
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqbridgestreamfills
          summary: "The stream of the bridge {{ $labels.bridge }} is full within six hours"
          description: It then drops unsent messages, or refuses publishers. Repair the network link, or raise the limits of the stream.

      - alert: RaftmqBridgeDrops
        # Left out: loops, expired messages, and QoS 0 during an outage.
        expr: sum by (job, namespace, cluster, bridge, reason) (increase(raftmq_bridge_dropped_total{reason=~"refused|too_large|bad_topic|missed"}[15m])) > 0
        labels:
          severity: ticket
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqbridgedrops
          summary: "The bridge {{ $labels.bridge }} has dropped messages: {{ $labels.reason }}"
          description: The log and last_dropped in the plugin's attributes name the topic.

      - alert: RaftmqStreamReaderAtRisk
        # At 1, the stream drops unread messages or refuses publishers.
        expr: max by (job, namespace, cluster, stream) (raftmq_stream_backlog_ratio) >= 0.8
        for: 1m
        labels:
          severity: ticket
          escalates: consumer
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqstreamreaderatrisk
          summary: "A reader of the stream {{ $labels.stream }} is about to lose messages, or to block publishers"
          description: raftmq ctl stream readers names it. Start it, remove it, or raise the limits of the stream.

      - alert: RaftmqStreamLosesUnread
        # Every node counts the same messages. A start replays them, so only the highest count is compared.
        expr: >-
          max by (job, namespace, cluster, stream) (raftmq_stream_lost_unread_total)
          > max by (job, namespace, cluster, stream) (max_over_time(raftmq_stream_lost_unread_total[1m] offset 14m))
        labels:
          severity: ticket
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqstreamlosesunread
          summary: "The stream {{ $labels.stream }} has dropped messages that a reader had not read"
          description: raftmq ctl stream readers shows how many each reader has missed.

      - alert: RaftmqStreamRefuses
        expr: sum by (job, namespace, cluster, stream) (increase(raftmq_stream_refused_total[5m])) > 0
        labels:
          severity: ticket
          escalates: consumer
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqstreamrefuses
          summary: "The stream {{ $labels.stream }} refuses publishers"
          description: The stream or the disks are full. raftmq ctl doctor says which.

      - alert: RaftmqStreamDrops
        expr: sum by (job, namespace, cluster, stream) (increase(raftmq_stream_dropped_total[15m])) > 0
        labels:
          severity: ticket
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqstreamdrops
          summary: "The stream {{ $labels.stream }} has left out QoS 0 messages or wills"
          description: The stream or the disks were full, or the log was congested.

      - alert: RaftmqStreamDamaged
        # A node repairs a file within moments, unless no member has it intact.
        expr: raftmq_streams_damaged_segments > 0
        for: 15m
        labels:
          severity: page
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqstreamdamaged
          summary: "{{ $labels.instance }} cannot repair {{ $value }} files of streams"
          description: Its log names the files. raftmq ctl doctor shows whether it is still fetching them.

      - alert: RaftmqConnectorFails
        # The state may alternate, and the connector may move to another node.
        expr: sum by (job, namespace, cluster, connector) (raftmq_connector_state{state=~"retrying|misconfigured|held"}) > 0
        for: 5m
        labels:
          severity: ticket
          escalates: connector
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqconnectorfails
          summary: "The connector {{ $labels.connector }} has failed for 5 minutes"
          description: Its messages wait. raftmq ctl connector show names the error.

      - alert: RaftmqConnectorBehind
        # A node that catches up has an old position, so the lowest lag counts.
        expr: >-
          min by (job, namespace, cluster, connector) (raftmq_connector_lag_seconds) >= 300
          unless max by (job, namespace, cluster, connector) (raftmq_connector_paused) == 1
        for: 5m
        labels:
          severity: ticket
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqconnectorbehind
          summary: "Messages have waited for the connector {{ $labels.connector }} for more than 5 minutes"
          description: Its target is down or too slow. raftmq ctl connector list shows whether the lag falls.

      - alert: RaftmqConnectorNearlyFull
        expr: min by (job, namespace, cluster, connector) (raftmq_connector_backlog_ratio) >= 0.8
        for: 1m
        labels:
          severity: ticket
          escalates: connector
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqconnectornearlyfull
          summary: "The connector {{ $labels.connector }} is about to block publishers, or to lose messages"
          description: Unsent messages fill its stream. Let it send, or raise the limit with raftmq ctl connector set.

      - alert: RaftmqConnectorDeadLetters
        expr: min by (job, namespace, cluster, connector) (raftmq_connector_waiting_dead_letters) > 0
        for: 5m
        labels:
          severity: ticket
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqconnectordeadletters
          summary: "The connector {{ $labels.connector }} has {{ $value }} dead letters"
          description: raftmq ctl connector dead-letters shows the reasons. Resend or discard them.

      - alert: RaftmqConnectorMisses
        # Every node counts the same messages. A start replays them, so only the highest count is compared.
        expr: >-
          max by (job, namespace, cluster, connector) (raftmq_connector_missed_total)
          > max by (job, namespace, cluster, connector) (max_over_time(raftmq_connector_missed_total[1m] offset 14m))
        labels:
          severity: ticket
          escalates: connector
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqconnectormisses
          summary: "Messages were dropped before the connector {{ $labels.connector }} had sent them"
          description: Its stream drops the oldest messages at its limit. Raise the limit, or let it refuse publishers.

      - alert: RaftmqConnectorDrops
        expr: sum by (job, namespace, cluster, connector) (increase(raftmq_connector_dropped_total[15m])) > 0
        labels:
          severity: ticket
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqconnectordrops
          summary: "The stream of the connector {{ $labels.connector }} has left out QoS 0 messages or wills"
          description: The stream or the disks were full, or the log was congested.

      - alert: RaftmqConnectorTargetForgets
        expr: sum by (job, namespace, cluster, connector) (increase(raftmq_connector_forgotten_total[15m])) > 0
        labels:
          severity: ticket
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqconnectortargetforgets
          summary: "The target of the connector {{ $labels.connector }} has lost messages that it had confirmed"
          description: The database was restored, or has failed over. The connector sends them again, if its stream has them.

      - alert: RaftmqDiskNearlyFull
        expr: raftmq_disk_free_bytes < 0.1 * raftmq_disk_bytes
        for: 5m
        labels:
          severity: ticket
          escalates: limit
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqdisknearlyfull
          summary: "The disk of {{ $labels.instance }} has {{ $value | humanize1024 }}B left"
          description: A node whose disk is full ends its service.

      - alert: RaftmqConsumerStalled
        expr: max by (job, namespace, cluster, kind, name, source) (raftmq_consumer_stalled_seconds) > 0
        for: 1m
        labels:
          severity: ticket
          escalates: consumer
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqconsumerstalled
          summary: "Messages wait for the {{ $labels.kind }} {{ $labels.name }}"
          description: It has not advanced, or has been falling behind, for {{ $value | humanizeDuration }}. raftmq ctl doctor names the oldest message and the cause.

      - alert: RaftmqClockWrong
        expr: abs(raftmq_clock_ahead_seconds) > 5
        for: 1m
        labels:
          severity: ticket
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqclockwrong
          summary: "The clock of {{ $labels.instance }} is wrong by {{ $value | humanizeDuration }}"
          description: The node uses the cluster's time, but checks certificates and tokens by its own clock.

      - alert: RaftmqClockJumped
        expr: increase(raftmq_clock_jumps_total[15m]) > 0
        labels:
          severity: ticket
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqclockjumped
          summary: "The clock of {{ $labels.instance }} has jumped"
          description: Nothing expires for that. raftmq ctl doctor tells whether the times of streams need a repair.

      - alert: RaftmqConnectionsNearLimit
        expr: raftmq_sockets > 0.8 * raftmq_sockets_limit
        for: 5m
        labels:
          severity: ticket
          escalates: limit
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqconnectionsnearlimit
          summary: "{{ $labels.instance }} has {{ $value }} open sockets, near its limit"
          description: The limit is mqtt.max_connections or the limit of open files, whichever is lower.

      # The clients that an HAProxy can hold: by its open files, and by its ports to all nodes but one.
      - record: raftmq:balancer_clients:limit
        expr: |
          min by (job, namespace, cluster, instance) (
            label_replace(haproxy_frontend_limit_sessions{proxy=~"mqtt.*"} > 0, "by", "maxconn", "", "")
            or label_replace(haproxy_process_max_connections, "by", "files", "", "")
            or (sum without (server) (haproxy_server_limit_sessions{proxy=~"mqtt.*"})
              - max without (server) (haproxy_server_limit_sessions{proxy=~"mqtt.*"}) > 0)
            or label_replace(haproxy_server_limit_sessions{proxy=~"mqtt.*"} > 0
              and on (job, namespace, cluster, instance) count by (job, namespace, cluster, instance) (haproxy_server_limit_sessions{proxy=~"mqtt.*"}) == 1, "by", "ports", "", ""))

      - alert: RaftmqLoadBalancerNearLimit
        expr: |
          sum by (job, namespace, cluster, instance) (haproxy_frontend_current_sessions{job="raftmq-balancer", proxy=~"mqtt.*"})
            > 0.8 * raftmq:balancer_clients:limit
        for: 5m
        labels:
          severity: ticket
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqloadbalancernearlimit
          summary: "The load balancer {{ $labels.instance }} has {{ $value }} clients, near its limit"
          description: The limits are its open files, and its ports to the nodes that remain when one is down.

      # The time of a start that followed a failure; 0 after a planned stop.
      - record: raftmq:unplanned_start:seconds
        expr: raftmq_process_start_time_seconds * (1 - raftmq_process_start_planned) or raftmq_process_start_time_seconds

      - alert: RaftmqRestarts
        expr: changes(raftmq:unplanned_start:seconds[1h]) > 2 and time() - raftmq:unplanned_start:seconds < 900
        labels:
          severity: page
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqrestarts
          summary: "{{ $labels.instance }} starts again and again"
          description: The last lines of its log say why it ended.

      - alert: RaftmqLimitNear
        expr: |
          count by (job, namespace, cluster, ticket) (
            label_replace(ALERTS{escalates="limit", alertstate="firing"}, "ticket", "$1", "alertname", "(.*)"))
        labels:
          severity: page
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqlimitnear
          summary: "The cluster nears a limit: {{ $labels.ticket }}"
          description: The tickets with escalates="limit", and raftmq ctl doctor, name the limit.

      - record: raftmq:connector_ticket
        expr: |
          max by (job, namespace, cluster, connector, alertstate) (
            ALERTS{escalates="connector"}
            or label_replace(ALERTS{escalates="consumer", kind="connector"}, "connector", "$1", "name", "(.*)"))

      - record: raftmq:critical_connector_finding
        expr: |
          max by (job, namespace, cluster) (
            raftmq_doctor_critical_findings{code=~"connector_.*"} > 0 and raftmq_doctor_critical_findings{code=~"connector_.*"} offset 2m > 0)

      # A critical finding names no connector. So it makes the pending tickets page, which do.
      - record: raftmq:connector_at_risk
        expr: |
          raftmq:connector_ticket{alertstate="firing"}
          or (raftmq:connector_ticket and on (job, namespace, cluster) raftmq:critical_connector_finding)

      - alert: RaftmqConnectorsAtRisk
        # One page for each server, because several connectors often share one database.
        expr: |
          count by (job, namespace, cluster, server_of) (
            (raftmq_connector_server and on (job, namespace, cluster, connector) raftmq:connector_at_risk)
            or on (job, namespace, cluster, connector) raftmq:connector_at_risk)
          or on (job, namespace, cluster) raftmq:critical_connector_finding
        labels:
          severity: page
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqconnectorsatrisk
          summary: Connectors cannot deliver their messages
          description: raftmq ctl doctor names each connector, its error, and how long it has room.

      - alert: RaftmqBridgesAtRisk
        expr: |
          count by (job, namespace, cluster, bridge) (
            ALERTS{escalates="bridge", alertstate="firing"}
            or label_replace(ALERTS{escalates="consumer", kind=~"bridge.*", alertstate="firing"}, "bridge", "$1", "name", "(.*)"))
        labels:
          severity: page
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqbridgesatrisk
          summary: "The bridge {{ $labels.bridge }} cannot deliver its messages"
          description: raftmq ctl doctor names each bridge, its error, and how long it has room.

      # The streams that a connector reads which pages already.
      - record: raftmq:stream_of_failing_connector
        expr: >-
          max by (job, namespace, cluster, stream) (raftmq_connector_stream
            and on (job, namespace, cluster, connector) ALERTS{escalates="connector", alertstate="firing"})

      # A stalled reader counts as a ticket of its stream.
      - record: raftmq:consumer_ticket
        expr: |
          max by (job, namespace, cluster, stream, name) (
            ALERTS{escalates="consumer", kind!~"connector|bridge.*|stream_.*", alertstate="firing"})
          or max by (job, namespace, cluster, stream) (
            label_replace(ALERTS{escalates="consumer", kind=~"stream_.*", alertstate="firing"}, "stream", "$1", "source", "(.*)"))

      - alert: RaftmqConsumersAtRisk
        expr: |
          (raftmq:consumer_ticket unless on (job, namespace, cluster, stream) raftmq:stream_of_failing_connector)
          or on (job, namespace, cluster) (
            max by (job, namespace, cluster) (
              raftmq_doctor_critical_findings{code="stream_full"} > 0 and raftmq_doctor_critical_findings{code="stream_full"} offset 2m > 0)
            unless on (job, namespace, cluster) raftmq:stream_of_failing_connector)
        labels:
          severity: page
        annotations:
          runbook: docs/tasks/troubleshooting.md#raftmqconsumersatrisk
          summary: Messages wait for a consumer that is stuck, or will soon lose them
          description: The tickets with escalates="consumer", and raftmq ctl doctor, name the consumer and who fills its backlog.
