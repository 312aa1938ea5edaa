apiVersion: v2
name: raftmq
description: A clustered broker for MQTT 3.1, 3.1.1 and 5.0
type: application
version: 0.7.0
appVersion: 0.7.0
# A node takes its id from the label apps.kubernetes.io/pod-index, which older versions lack.
kubeVersion: ">=1.28.0-0"
keywords: [mqtt, broker, raft, iot]
