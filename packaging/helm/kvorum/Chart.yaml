apiVersion: v2
name: kvorum
description: A replicated Redis server that stores its data on disk
type: application
version: 0.7.0
appVersion: 0.7.0
kubeVersion: '>=1.25.0-0'
