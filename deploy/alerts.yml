# What is worth waking up for (severity page), and what can wait for the morning (severity ticket).
groups:
  - name: raftmq
    rules:
      - alert: RaftmqNodeDown
        expr: up{job="raftmq"} == 0
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: The others serve on. With a majority of the nodes down nobody does.

      - alert: RaftmqNoLeader
        # A node reports a leader only while that leader reaches a majority. If no node answers, RaftmqNodeDown fires.
        expr: sum(raftmq_has_leader) == 0
        for: 30s
        labels:
          severity: page
        annotations:
          summary: The cluster has no leader
          description: No CONNECT and no SUBSCRIBE is answered. Are a majority of the nodes up, and do they reach each other on port 5363?

      - alert: RaftmqNotReady
        # Who is drained was told to be: that is somebody's work, however long it takes.
        expr: raftmq_ready == 0 unless raftmq_draining == 1
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} takes no clients"
          description: Its /ready says why.

      - alert: RaftmqMessagesDropped
        # QoS 0 for clients that are offline is dropped all the time; what a full link costs, RaftmqLinkNearlyFull says
        # before. One client can be the reason, so nobody is woken for it.
        expr: rate(raftmq_messages_dropped_queue_full_total[5m]) + rate(raftmq_messages_dropped_slow_reader_total[5m]) > 0
        for: 10m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} drops messages"
          description: A client reads too slowly, or has been away for so long that its queue is full. raftmq ctl tail --event dropped names it.

      - alert: RaftmqQueueGrows
        expr: deriv(raftmq_message_queues[15m]) > 0 and raftmq_message_queues > 10000
        for: 30m
        labels:
          severity: ticket
        annotations:
          summary: "{{ $labels.instance }} queues {{ $value }} more messages each second"
          description: Clients read more slowly than is published for them; beyond mqtt.max_queued_messages for each session messages are dropped.

      - alert: RaftmqQueuesNearlyFull
        # Every node holds all queues, so this is one alert for the cluster.
        expr: max(raftmq_queues_bytes / raftmq_queues_limit_bytes) > 0.8
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "The queues of persistent sessions use {{ $value | humanizePercentage }} of their memory"
          description: At mqtt.max_queued_bytes, QoS 1 and 2 messages with a persistent subscriber are refused. raftmq ctl clients --sort queue shows the longest queues.

      - alert: RaftmqQueuesLackDisk
        expr: max(raftmq_queues_lack_disk) == 1
        for: 1m
        labels:
          severity: page
        annotations:
          summary: The queues of persistent sessions lack disk space
          description: QoS 1 and 2 messages with a persistent subscriber are refused. Each disk needs room for a snapshot of all queues.

      - alert: RaftmqQueuesBehind
        # A node that does not serve at all is RaftmqNotReady.
        expr: raftmq_queues_behind == 1 and raftmq_ready == 1
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} is behind with the queues"
          description: It refuses persistent sessions. Its disk, its processor or the network is too slow.

      - alert: RaftmqLinkNearlyFull
        expr: raftmq_link_queue_bytes > 0.8 * raftmq_link_window_bytes
        for: 1m
        labels:
          severity: page
        annotations:
          summary: "The link from {{ $labels.instance }} to node {{ $labels.peer }} is nearly full"
          description: From then on QoS 0 to that node is dropped, and publishers of QoS 1 and 2 wait.

      - alert: RaftmqDiskNearlyFull
        expr: raftmq_disk_free_bytes < 0.1 * raftmq_disk_bytes
        for: 5m
        labels:
          severity: page
        annotations:
          summary: "The disk of {{ $labels.instance }} has {{ $value | humanize1024 }}B left"
          description: A node whose disk is full ends its service.

      - alert: RaftmqConnectionsNearLimit
        expr: raftmq_sockets > 0.9 * raftmq_sockets_limit
        for: 5m
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} open sockets, near its limit"
          description: The limit is mqtt.max_connections or the limit of open files, whichever is lower.

      - alert: RaftmqRestarts
        # The time of the start changes with each start and at no other time.
        expr: changes(raftmq_process_start_time_seconds[1h]) > 2 and time() - raftmq_process_start_time_seconds < 900
        labels:
          severity: page
        annotations:
          summary: "{{ $labels.instance }} starts again and again"
          description: The last lines of its log say why it ended.
