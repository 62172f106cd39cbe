// Package minioimage groups what lets Ashlar's container image replace MinIO's.
//
//   - minioserver translates MinIO's command and variables.
//   - minioshell is the shell that runs entry points and health checks.
//   - miniomc is the image's mc.
//   - unixtools has the Unix programs that start-up scripts use.
//
// Package tools/internal/container runs the services.
package minioimage
