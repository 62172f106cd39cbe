package setup

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"time"

	"ashlar"
	"ashlar/daemon"
	sealed "ashlar/internal/secrets"
	"ashlar/placement/client"
	"ashlar/placement/pki"
	"ashlar/placement/wire"
	"ashlar/tools/settings"
)

// RecordFile is the name of the Record in the configuration directory.
const RecordFile = "setup.json"

// Record is what the operator agreed to, and how far it is done.
type Record struct {
	Plan Plan `json:"plan"`
	// Authority is the fingerprint of the cluster's CA.
	Authority []byte `json:"authority"`
	// First is the server that forms the quorum; Member any that runs a placement member.
	First   bool            `json:"first"`
	Member  bool            `json:"member"`
	Members []client.Member `json:"members"`

	Name     string   `json:"name"`
	Address  string   `json:"address"`
	Zone     string   `json:"zone"`
	Patterns []string `json:"disk_patterns,omitempty"`
	// Unclaimed are the agreed disks, until they are claimed.
	Unclaimed []Disk `json:"unclaimed,omitempty"`

	Listeners
	// ListenGiven: a flag has chosen Listen.
	ListenGiven   bool   `json:"listen_given,omitempty"`
	Console       bool   `json:"console,omitempty"`
	RootAccessKey string `json:"root_access_key"`

	// Unwritten holds the keys until they are in their own files.
	Unwritten *credentials `json:"unwritten,omitempty"`
	Done      bool         `json:"done"`

	// Recovery is set during --recover, and Recovered after it.
	Recovery  *recoveryState `json:"recovery,omitempty"`
	Recovered bool           `json:"recovered,omitempty"`
	// MovedFrom is the previous address, until no file has it.
	MovedFrom string `json:"moved_from,omitempty"`
	// Erasing is set during StartOver.
	Erasing bool `json:"erasing,omitempty"`

	Container *ContainerState `json:"container,omitempty"`
}

type credentials struct {
	Secrets      secrets                 `json:"secrets"`
	Certificates map[wire.Role]pki.Files `json:"certificates"`
}

// ReadRecord returns nil if the machine has no record.
func (m *Machine) ReadRecord() (*Record, error) {
	text, err := sealed.ReadFile(m.ConfigPath(RecordFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	rec := &Record{}
	if err == nil {
		err = json.Unmarshal(text, rec)
	}
	if err != nil {
		return nil, fmt.Errorf("%s cannot be read: %w", m.ConfigPath(RecordFile), err)
	}
	return rec, nil
}

// SaveRecord replaces the file of the record atomically.
func (r *Installer) SaveRecord() error {
	text, err := json.MarshalIndent(r.Record, "", "  ")
	if err != nil {
		return err
	}
	text = append(text, '\n')
	if r.Record.Unwritten != nil {
		if text, err = sealed.Seal(r.ConfigPath(RecordFile), text); err != nil {
			return err
		}
	}
	return WriteIfChanged(r.ConfigPath(RecordFile), text)
}

// CheckState rejects a configuration that was restored without the state directories.
func (r *Installer) CheckState(remedy string) error {
	var cfg daemon.Config
	if _, err := settings.Read(r.ConfigPath("daemon.toml"), &cfg); err != nil || r.Record.Unwritten != nil || r.Record.Recovery != nil || hasState(cfg.Dir) {
		return nil // a later step reports a file that cannot be read
	}
	return denied("this server was set up, but its metadata in %s is missing: mount or restore that directory. If it is lost, %s", cfg.Dir, remedy)
}

// checkSameOptions rejects flags that a repeated run would have to ignore.
func (r *Installer) checkSameOptions() error {
	o, rec := r.Options, r.Record
	if o.Join != "" {
		t, err := parseToken(o.Join)
		if err != nil {
			return err
		}
		if !slices.Equal(t.Authority[:], rec.Authority) {
			return denied("this server belongs to the cluster %q, and the token to another one, which may have the same name. To leave this one, run `ashlar setup --start-over`", rec.Plan.Cluster)
		}
	}
	if Differs(o.Servers, rec.Plan.Servers) && rec.Plan.Servers == 1 {
		return denied("this server was set up as a cluster of one. To add servers, run `ashlar setup` here for a token, once for each, and `ashlar setup --join-file -` there")
	}
	edit := func(file string) string { return "edit " + r.ConfigPath(file+".toml") + " and restart the service" }
	const permanent = "the name is permanent, so leave out the flag"
	servers := "until the cluster has formed, change expect-hosts and expect-disks in " + r.ConfigPath("placement.toml") + " on every member and restart it. " +
		"In any case, leave out the flag here. A member then prints a token for further servers"
	for _, f := range []struct {
		flag, remedy string
		differs      bool
	}{
		{"cluster", permanent, Differs(o.Cluster, rec.Plan.Cluster)},
		{"servers", servers, Differs(o.Servers, rec.Plan.Servers)},
		{"code", fmt.Sprintf("run `ashlar settings set large %v` once the cluster has formed", o.Code), o.Code != ashlar.Code{} && o.Code != rec.Plan.Large},
		{"name", permanent, Differs(o.Name, rec.Name)},
		{"zone", edit("daemon"), Differs(o.Zone, rec.Zone)},
		{"disk", "add disks with `ashlar disk claim`", len(o.Disks) > 0 && !slices.Equal(o.Disks, rec.Patterns)},
		{"root-access-key", edit("gateway"), Differs(o.RootAccessKey, rec.RootAccessKey)},
		{"root-secret-file", edit("gateway"), o.RootSecretFile != "" && rec.Unwritten == nil && !sameSecret(o.RootSecretFile, r.ConfigPath(SecretFile))},
	} {
		if f.differs {
			return denied("this server was set up with another --%s, which setup cannot change: %s, or run `ashlar setup --start-over`", f.flag, f.remedy)
		}
	}
	return nil
}

// Differs reports whether a value was given, and is not the recorded one.
func Differs[T comparable](given, recorded T) bool {
	var zero T
	return given != zero && given != recorded
}

// ContainerState is the part of the record that only a container has.
type ContainerState struct {
	// Files are the disks on the volume, and FileBytes is their total size.
	Files     int   `json:"files,omitempty"`
	FileBytes int64 `json:"file_bytes,omitempty"`
	// Buckets were created once, and may have been deleted since.
	Buckets []string `json:"buckets,omitempty"`
	// Access has the suffixes of MINIO_DEFAULT_BUCKETS that were last applied, by bucket.
	Access map[string]string `json:"access,omitempty"`
	// Creating did not exist before, so it may get its public policy after an interruption too.
	Creating string `json:"creating,omitempty"`
	// Gateway is the SHA-256 of gateway.toml as it was written.
	Gateway []byte `json:"gateway,omitempty"`
	// Daemon is the same for daemon.toml, if the container writes that.
	Daemon []byte `json:"daemon,omitempty"`
	// Cluster is set for one of ASHLAR_PEERS, and Rebalance until its new disks have their share.
	Cluster   bool `json:"cluster,omitempty"`
	Rebalance bool `json:"rebalance,omitempty"`
	// Host is the id under which the cluster has had this container online.
	Host ashlar.HostID `json:"host,omitempty"`
	// KeyringRejected is set while the gateway lacks a key of the cluster. An unrelated keyring may
	// then replace the volume's.
	KeyringRejected bool `json:"keyring_rejected,omitempty"`
	// Unproven is set while ASHLAR_CLUSTER_SECRET seals nothing, because it may be new in each container.
	Unproven *UnprovenSecret `json:"unproven,omitempty"`
	// KeyringCopies are the files on MinIO's further drives that follow the keyring.
	KeyringCopies []string `json:"keyring_copies,omitempty"`
	// Recovering keeps the daemon from joining the empty quorum of an unfinished recovery.
	Recovering bool `json:"recovering,omitempty"`
	// Restoring is set beside Recovering if the metadata comes from a backup.
	Restoring *RestoreState `json:"restoring,omitempty"`
	// Hold is set while a running container waits for a restore. RestoredHosts have taken part in the last one.
	Hold          *Hold `json:"hold,omitempty"`
	RestoredHosts int   `json:"restored_hosts,omitempty"`
	// Resumed is when a pause ended without a restore, or zero.
	Resumed time.Time `json:"resumed,omitzero"`
	// QuorumAt has the members' previous DNS names, until the cluster runs under those of ASHLAR_PEERS.
	QuorumAt []client.Member `json:"quorum_at,omitempty"`
}

// UnprovenSecret identifies a secret, and the container that was first given it.
type UnprovenSecret struct {
	KeyID    string `json:"key_id"`
	Hostname string `json:"hostname"`
}

// Hold is the part of a container's record during a restore from a running container.
type Hold struct {
	Restore ashlar.ID `json:"restore"`
	// Peers take part. ASHLAR_PEERS is outdated in a container that started before a change of it.
	Peers []string `json:"peers"`
	// Disks is disksInUse before the restore.
	Disks string `json:"disks,omitempty"`
	// Undo: the store has served until this restore, so a repeated command backs it up too.
	Undo bool `json:"undo,omitempty"`
	// Paused: the placement member and the daemon run for that backup.
	Paused bool `json:"paused,omitempty"`
	// Emptied: this restore has set the quorum aside. Begun: it or an interrupted one may have.
	Emptied bool `json:"emptied,omitempty"`
	Begun   bool `json:"begun,omitempty"`
}

// RestoreState is the part of a container's record that an unfinished restore has.
type RestoreState struct {
	Backup ashlar.ID `json:"backup"`
	// Kept is the new name of the previous quorum's directory.
	Kept string `json:"kept"`
	// Declined says that the operator has not accepted its losses, so that a recovery may replace it.
	Declined bool `json:"declined,omitempty"`
}
