// Package upgradesteps names the changelog's steps that a store of version 6 needs before its upgrade.
//
// It is the part of `ashlar config check` for changes that do not keep a service from starting. A step is left
// out only if a configuration file or the running store shows that it does not apply. The package changes
// nothing, and does not find out which version a store has: its caller does.
package upgradesteps

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"os"
	"regexp"
	"slices"

	"ashlar/placement/health"
	"ashlar/s3gw"
	"ashlar/tools/identity"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/internal/gateway/accounts"
	"ashlar/tools/internal/provision"
	"ashlar/tools/signed"
)

// secretLengthMin is that of 80 bits in hexadecimal digits.
const secretLengthMin = 20

// Store is what is known of a store. Each field is nil or empty if it is not.
type Store struct {
	Gateway *s3gw.Config
	Status  *health.Status
	// Root calls the running gateway with the root key.
	Root *signed.Client
	// BackupEnv is the path of the backup timer's variables. The file need not exist.
	BackupEnv string
}

// Steps returns one line for each step.
func (s Store) Steps(ctx context.Context) (lines []string) {
	// Add takes what the step applies to. An error means that there may be more.
	add := func(step string, found []string, err error) {
		if len(found) > 0 {
			lines = append(lines, step+" Found: "+ui.Escape(ui.Some(found))+".")
		} else if err != nil {
			lines = append(lines, step)
		}
	}
	if g := s.Gateway; g != nil {
		lines = s.ofKeys(g)
		var replicas, targets []string
		for _, r := range g.Replication {
			if !r.UnencryptedReplicas {
				replicas = append(replicas, r.Name)
			}
		}
		for _, n := range g.Notify {
			targets = append(targets, n.Name)
		}
		add("Replicas are encrypted: if a replication target has no key for SSE-S3, set unencrypted-replicas = true for it.", replicas, nil)
		add("A full event queue slows its bucket's writers: remove the rules of targets that `ashlar notify status` shows to be dead.", targets, nil)
	}
	if s.mayBackUpToURL() {
		lines = append(lines, "A backup to a bucket of its own cluster is rejected: if DIRECTORY in "+s.BackupEnv+" is one, name another S3 store or a directory.")
	}
	full, err := s.fullDisks()
	add("A PUT fails if a full disk's piece fits on no other: if the status shows DISK_FULL, free space or add a disk.", full, err)

	unseen := s.hasUnseenPolicies(ctx)
	policies, err := s.addressPolicies(ctx)
	add("Policies also apply to the addresses and protocol that a proxy reports: if one admits a proxy's address, name the clients' addresses, and set trusted-proxies.",
		policies, errors.Join(err, unseen))
	wide, inactive, err := s.keys(ctx)
	add("Older keys of `key create --bucket` keep all permissions of their user: replace those that `ashlar key list --too-wide` lists in each account.",
		wide, errors.Join(err, unseen))
	add("A provision file or an import does not activate a key that is inactive now: to use one again, run `ashlar key activate`.", inactive, errors.Join(err, unseen))

	return append(lines,
		"Provision files, imports and `mc admin` do not bring back a deleted access key: give it a new secret, or a new id if version 6 deleted it.",
		"Presigned URLs with Signature Version 2 are rejected for listings, conditions and documents without Content-MD5: make clients sign those with Version 4.",
		"Scripts: check `backup create`, `restore`, `disk claim`, `bucket quota`, `site remove`, `status --strict` and thresholds on capacity against CHANGELOG.md, and load the new alert rules.")
}

func (s Store) ofKeys(g *s3gw.Config) (lines []string) {
	if g.KeyringFile == "" && g.Vault == nil {
		return nil
	}
	lines = append(lines, "The store cannot return to version 6 once its last service is upgraded.")
	if g.KeyringFile == "" || g.KeyringOnDisks != nil && !*g.KeyringOnDisks {
		return lines
	}
	step := "Unless a container has a supplied key, the root secret will open the keyring on the data disks: keep it outside the servers."
	if s.Root != nil && len(s.Root.SecretKey) < secretLengthMin {
		step += " It is short, so replace it first."
	}
	return append(lines, step)
}

// The access key counts too, because a drop-in of the unit may have the URL.
var backupToURL = regexp.MustCompile(`(?m)^\s*(DIRECTORY\s*=.*://|ASHLAR_BACKUP_ACCESS_KEY\s*=)`)

func (s Store) mayBackUpToURL() bool {
	text, err := os.ReadFile(s.BackupEnv)
	return backupToURL.Match(text) || err != nil && !errors.Is(err, os.ErrNotExist)
}

var errUnknown = errors.New("unknown")

func (s Store) fullDisks() (disks []string, err error) {
	if s.Status == nil {
		return nil, errUnknown
	}
	for _, c := range s.Status.Codes {
		if c.Code == health.DiskFull {
			disks = append(disks, c.Subject)
		}
	}
	return disks, nil
}

func (s Store) iam() *identity.Client {
	return &identity.Client{URL: s.Root.Endpoint, Region: s.Root.Region, AccessKey: s.Root.AccessKey, SecretKey: s.Root.SecretKey}
}

// hasUnseenPolicies returns an error if there may be roles or other accounts, which are not examined.
func (s Store) hasUnseenPolicies(ctx context.Context) error {
	if s.Root == nil {
		return errUnknown
	}
	var roles struct {
		Names []string `xml:"ListRolesResult>Roles>member>RoleName"`
	}
	all, err := accounts.All(ctx, s.Root)
	if len(all.Accounts) > 1 || s.iam().Do(ctx, "ListRoles", &roles) != nil || len(roles.Names) > 0 {
		return errUnknown
	}
	return err
}

var proxyCondition = regexp.MustCompile(`(?i)aws:SourceIp|aws:SecureTransport|s3:TlsVersion`)

// addressPolicies names the buckets and identities whose policies depend on how a request arrives.
func (s Store) addressPolicies(ctx context.Context) (names []string, err error) {
	if s.Root == nil {
		return nil, errUnknown
	}
	text, err := provision.Export(ctx, provision.Cluster{Gateway: *s.Root}, ".json")
	if err != nil {
		return nil, err
	}
	var sections map[string]map[string]json.RawMessage
	err = json.Unmarshal(text, &sections)
	for _, section := range slices.Sorted(maps.Keys(sections)) {
		for _, name := range slices.Sorted(maps.Keys(sections[section])) {
			if proxyCondition.Match(sections[section][name]) {
				names = append(names, section+"/"+name)
			}
		}
	}
	return names, err
}

func (s Store) keys(ctx context.Context) (wide, inactive []string, err error) {
	if s.Root == nil {
		return nil, nil, errUnknown
	}
	all, err := s.iam().ListAllKeys(ctx)
	if err != nil {
		return nil, nil, err
	}
	for _, k := range all.Keys {
		if k.Status == "Inactive" {
			inactive = append(inactive, k.ID)
		}
	}
	tooWide, err := s.iam().ListWideKeys(ctx, nil)
	if err != nil {
		return nil, inactive, err
	}
	for _, k := range tooWide.Keys {
		wide = append(wide, k.ID)
	}
	return wide, inactive, nil
}
