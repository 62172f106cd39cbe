// Package container is `ashlar container`: it runs a server without systemd and root, alone or as one of a
// cluster. It takes its settings from the environment, installs itself on a volume with the steps of
// [setup.Installer], and runs all services in one process.
//
//	container.go, supervisor.go   the start, and the services
//	child.go, memberlock.go       their process, and its replacement
//	environment.go, config.go     the variables, and the configuration files that follow from them
//	volume*.go, layout.go         the volume and its disks
//	variables.go, check.go        unknown variables, and `ashlar config check`
//	key*.go, diskkeys.go          the keyring and its copies
//	supplied.go, sealing.go       keys from outside, and the files that they seal
//	buckets.go, parity.go         the buckets and the redundancy that variables ask for
//	minio*.go                     a start with MinIO's command and paths
//	provision.go, alerts.go       what the environment asks of the running store
//	probe.go                      liveness and readiness
//	cluster.go, peers.go          forming or joining a cluster
//	scale.go, stop.go             adding containers, and stopping one at a time
//	recover.go, restore.go        recovery and restore of a stopped container
//	running.go, instructions.go   the same for running containers, with pause.go and survivor.go
//
// The image and the chart are built by tools/package.
package container
