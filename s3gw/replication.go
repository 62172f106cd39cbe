package s3gw

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"ashlar/s3gw/replication"
	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

const (
	// remotesMax bounds the destinations of a bucket: each version notes every one.
	remotesMax = 8
	// probeTimeout bounds the look at a new destination.
	probeTimeout = 20 * time.Second
)

func noReplication() *s3.Error { return s3.E(s3.ReplicationConfigurationNotFoundError, "") }

func getReplication(c *call) error {
	setting, err := c.s.backend.Setting(c.ctx, string(c.bucket), replication.Setting)
	if err != nil {
		return withBucket(err, c.bucket)
	}
	if setting == nil {
		return noReplication().With("BucketName", string(c.bucket))
	}
	config, err := replication.Decode(setting)
	if err != nil {
		return err
	}
	doc, err := s3.ReplicationDocument(config)
	if err == nil {
		c.sendXML(http.StatusOK, doc)
	}
	return err
}

func putReplication(c *call) error {
	doc, err := c.document()
	if err != nil {
		return err
	}
	config, err := s3.ParseReplication(doc)
	if err != nil {
		return err
	}
	err = c.subscribe(replicator.Reader, func(b store.Access) ([]byte, error) {
		if b.Versioning != store.VersioningEnabled {
			return nil, s3.E(s3.InvalidRequest, "Versioning must be 'Enabled' on the bucket to apply a replication configuration")
		}
		if err := c.findRemotes(config, b.Owner); err != nil {
			return nil, err
		}
		old, err := replication.Decode(b.Setting(replication.Setting))
		if err == nil {
			err = c.probeRemotes(config, old)
		}
		if err != nil {
			return nil, err
		}
		return json.Marshal(config)
	})
	if err != nil {
		return err
	}
	return c.empty(http.StatusOK)
}

// findRemotes resolves the destinations of the rules among the targets that an account may use.
func (c *call) findRemotes(config *replication.Config, owner string) error {
	usable := slices.DeleteFunc(slices.Sorted(maps.Keys(c.s.remotes)), func(name string) bool {
		return owner != c.s.operator && !slices.Contains(c.s.remotes[name].Accounts, c.s.accountID(owner))
	})
	config.Remotes = nil
	for i := range config.Rules {
		rule := &config.Rules[i]
		to, err := remoteOf(rule.Destination.Bucket, config.Role, usable)
		if err != nil {
			return err
		}
		if rule.DeleteReplication.Is(replication.Enabled) && !c.s.remotes[to.Target].DeleteVersions {
			return s3.E(s3.InvalidRequest, "DeleteReplication needs delete-versions = true for the target "+to.Target+" in gateway.toml.")
		}
		if rule.Remote = slices.Index(config.Remotes, to); rule.Remote < 0 {
			rule.Remote, config.Remotes = len(config.Remotes), append(config.Remotes, to)
		}
	}
	if len(config.Remotes) > remotesMax {
		return s3.E(s3.InvalidRequest, fmt.Sprintf("The rules have %d destinations: want at most %d.", len(config.Remotes), remotesMax))
	}
	return nil
}

// remoteOf takes the target from the region of the ARN, or the name of the role, or the only one.
func remoteOf(arn, role string, usable []string) (to replication.Remote, err error) {
	parts := strings.Split(arn, ":")
	if _, err := s3.ParseBucket(parts[len(parts)-1]); err != nil || len(parts) != 6 || parts[0] != "arn" || parts[2] != "s3" {
		return to, invalidArgument("Bucket", arn, "Want the destination as arn:aws:s3:::BUCKET or arn:aws:s3:TARGET::BUCKET.")
	}
	to = replication.Remote{Target: parts[3], Bucket: parts[5]}
	if to.Target == "" {
		if to.Target = role[strings.LastIndex(role, "/")+1:]; len(usable) == 1 {
			to.Target = usable[0]
		}
	}
	switch {
	case len(usable) == 0:
		err = s3.E(s3.InvalidRequest, "No target of replication is declared for this account. The operator declares them under [[replication]] in gateway.toml.")
	case !slices.Contains(usable, to.Target):
		err = invalidArgument("Bucket", arn, "Name the target as in arn:aws:s3:TARGET::"+to.Bucket+". Declared are: "+strings.Join(usable, ", ")+".")
	}
	return to, err
}

// probeRemotes checks the destinations that are new. The others may be away meanwhile.
func (c *call) probeRemotes(config, old *replication.Config) (err error) {
	if old == nil {
		old = &replication.Config{}
	}
	config.Resync = old.Resync
	ctx, cancel := context.WithTimeout(c.ctx, probeTimeout)
	defer cancel()
	for i := range config.Remotes {
		to := &config.Remotes[i]
		if known := slices.IndexFunc(old.Remotes, func(r replication.Remote) bool { return r.ID() == to.ID() }); known >= 0 {
			*to = old.Remotes[known]
			continue
		}
		to.Since = c.s.now().UTC()
		if to.Native, err = c.s.remotes[to.Target].Probe(ctx, to.Bucket); err != nil {
			return s3.E(s3.InvalidRequest, fmt.Sprintf("The destination %s cannot be used: %v.", to, err))
		}
	}
	return nil
}
