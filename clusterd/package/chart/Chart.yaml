apiVersion: v2
name: clusterd
description: One environment of clusterd, a streaming SQL database
type: application
version: 0.5.0
appVersion: 0.5.0
kubeVersion: ">=1.27.0-0"
