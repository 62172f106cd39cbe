package placement

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"ashlar"
	"ashlar/placement/wire"
)

// An older member is rebuilt as an operator would replace one that lost its directory: a leader
// removes it, it renames its directory, and it joins under a new id. So its forgotten votes and
// acknowledgements belong to a member that no longer exists.

// defect says why the member must be rebuilt, as a comparison or the engine has found. Beside a
// missing log, its file means that the member may only join.
type defect struct {
	Reason    string   `json:"reason"`
	Witnesses []string `json:"witnesses,omitempty"` // see marks.Mark
}

func defectFile(cfg *Config) string { return filepath.Join(engineDir(cfg), "rebuild.json") }

func (d defect) write(cfg *Config) error {
	text, err := json.Marshal(d)
	if err != nil {
		return err
	}
	return ashlar.WriteFile(defectFile(cfg), text, 0o600)
}

// readDefect returns an empty reason if there is none.
func readDefect(cfg *Config) (d defect, err error) {
	text, err := os.ReadFile(defectFile(cfg))
	if errors.Is(err, fs.ErrNotExist) {
		return d, nil
	}
	if err == nil && json.Unmarshal(text, &d) != nil {
		d.Reason = defectFile(cfg) + " is damaged"
	}
	return d, err
}

func clearDefect(cfg *Config) error {
	if err := ashlar.RemoveFile(defectFile(cfg)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// leave has the leader remove this member. The error has kind Denied if the quorum has no such name.
func (m *Member) leave(leader string) error {
	ctx, cancel := context.WithTimeout(m.ctx, enterTimeout)
	defer cancel()
	rpc, err := m.peer(leader)
	if err != nil {
		return err
	}
	switch _, err = rpc.Replace(ctx, &wire.ReplaceRequest{Name: m.cfg.Name}); {
	case err == nil:
		return nil
	case wire.Kind(err) == ashlar.Invalid:
		return m.errReplaced()
	}
	return errors.New(message(err))
}

// rebuild renames the directory of a member that has left the quorum, and joins again.
func (m *Member) rebuild() error {
	reason := m.stored.Load().Defect
	if err := (defect{Reason: reason}).write(&m.cfg); err != nil {
		return err
	}
	kept := keptName(memberDir(&m.cfg), "replaced")
	if err := ashlar.RenameFile(memberDir(&m.cfg), kept); err != nil {
		return err
	}
	m.log.Warn("this member is rebuilt from the others, and its directory is kept", "reason", reason, "kept", kept)
	m.stored.Store(nil)
	m.advice.Store(nil)
	m.acknowledged.set(nil)
	return m.rejoin()
}

// rejoin never forms a new quorum, whatever the configuration lists.
func (m *Member) rejoin() error {
	for said := time.Now(); m.ctx.Err() == nil; ashlar.Sleep(m.ctx, compareSoon) {
		m.away.look(time.Now(), false)
		cause := errNoLeader
		for _, other := range m.survey() {
			if other.Leader != other.Name {
				continue
			}
			members, err := m.join(m.ctx, other.Name)
			if err == nil {
				return m.begin(members)
			}
			cause = err
			if ashlar.Is(err, ashlar.Denied) {
				return err
			}
		}
		if time.Since(said) >= waitLogEvery {
			said = time.Now()
			m.log.Warn("this member waits to join the quorum again", "error", message(cause))
		}
	}
	return m.ctx.Err()
}
