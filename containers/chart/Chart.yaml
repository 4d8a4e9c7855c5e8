apiVersion: v2
name: codis-ha
description: Sharded Redis with automatic failover
version: 0.7.0
appVersion: "0.7.0"
kubeVersion: ">=1.29.0-0"
