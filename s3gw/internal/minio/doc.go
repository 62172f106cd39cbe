// Package minio groups the extensions of MinIO that the gateway serves.
//
//   - minioadmin serves `mc admin`.
//   - mcwatch serves `mc watch`.
//   - batchupload reads the tar archives that MinIO's SDKs upload, which they call snowball.
//
// The import from MinIO is in tools/internal/importer, and the replacement for its container image in
// tools/internal/minioimage.
package minio
