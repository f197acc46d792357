apiVersion: v2
name: mobula
description: A Mobula cluster with replicated servers, which outlives the deletion of any one pod.
type: application
version: 0.5.0
kubeVersion: ">=1.27.0-0"
