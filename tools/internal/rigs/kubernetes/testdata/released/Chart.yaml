apiVersion: v2
name: ashlar
description: S3-compatible object store, as one pod or as a cluster of three and more
type: application
version: 0.0.0
appVersion: "latest"
kubeVersion: ">=1.27.0-0"
keywords: [s3, object-storage]
