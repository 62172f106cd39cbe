package s3gw

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"ashlar/s3gw/internal/audit/auditexport"
	"ashlar/s3gw/policy"
	"ashlar/s3gw/replication"
	"ashlar/s3gw/replication/replicator"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

// remotesMax bounds the destinations of a bucket: each version notes every one.
const remotesMax = 8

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
	config, err := parsed(c, s3.ParseReplication)
	if err != nil {
		return err
	}
	err = c.subscribe(replicator.Reader, func(b store.Access) ([]byte, error) {
		switch {
		case b.Versioning != store.VersioningEnabled:
			return nil, s3.E(s3.InvalidRequest, "Versioning must be 'Enabled' on the bucket to apply a replication configuration")
		case c.s.replicator == nil:
			return nil, s3.E(s3.NotImplemented, "The backend of this gateway cannot replicate.")
		}
		if err := c.findRemotes(config, b.Owner); err != nil {
			return nil, err
		}
		return c.s.replicator.Configure(c.ctx, &b, config, c.replicationAuthor(b.Owner), c.s.now())
	})
	if err == nil {
		err = c.confirmExport(auditexport.Replication(config))
	}
	if err != nil {
		return err
	}
	return c.empty(http.StatusOK)
}

func (c *call) replicationAuthor(owner string) *replicator.Author {
	return &replicator.Author{
		Account: c.s.accountID(owner), Root: c.who.IsFullRoot() && c.who.Account.Canonical == owner,
		Operator: c.s.operator != "" && c.who.Account.Canonical == c.s.operator,
		MayRead: func(prefix string) (ok bool, err error) {
			for _, action := range readContent {
				if ok, err = c.judge(&right{action: action, bucket: c.bucket, key: s3.Key(prefix), prefix: true}); !ok {
					break
				}
			}
			return ok, err
		},
		MayWrite: func(prefix string) bool {
			var unknown error
			q := c.question(&right{action: "s3:ReplicateObject"}, &unknown)
			q.Resource, q.Below = s3ARN+prefix, true
			return c.who.Account.Canonical == owner && c.who.Judge(&q) == policy.Allow && unknown == nil
		},
	}
}

// findRemotes resolves the destinations of the rules among the targets that an account may use.
func (c *call) findRemotes(config *replication.Config, owner string) error {
	usable := slices.DeleteFunc(slices.Sorted(maps.Keys(c.s.remotes)), func(name string) bool {
		if c.s.sites != nil && c.s.sites.IsPeer(name) { // its root key can write and list the other site's audit bucket
			return true
		}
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
		to.Target = role[strings.LastIndex(role, "/")+1:]
		if len(usable) == 1 {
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
