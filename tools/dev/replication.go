package dev

import (
	"fmt"
	"os"
	"path/filepath"

	"ashlar/s3gw/replication/replicator"
)

// replicationTarget is the name of the target at Config.ReplicateTo.
const replicationTarget = "other"

// remotes declares and opens what ReplicateTo says, with the cluster's own keys.
func (c *Config) remotes() ([]replicator.Config, replicator.Targets, error) {
	if c.ReplicateTo == "" {
		return nil, nil, nil
	}
	secret := filepath.Join(c.Dir, "etc", "replication.secret")
	if err := os.WriteFile(secret, []byte(c.SecretKey+"\n"), 0o600); err != nil {
		return nil, nil, err
	}
	list := []replicator.Config{{
		Name: replicationTarget, Endpoint: c.ReplicateTo, Region: c.Region, AccessKey: c.AccessKey, SecretFile: secret, PlainHTTP: true, DeleteVersions: c.DeleteVersions,
	}}
	targets, err := replicator.Open(list)
	if err != nil {
		return nil, nil, fmt.Errorf("--replicate-to: %w", err)
	}
	return list, targets, nil
}
