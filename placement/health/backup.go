package health

import (
	"cmp"
	"time"
)

// BackupMaxAgeDefault lets one daily backup fail without a warning.
const BackupMaxAgeDefault = 50 * time.Hour

// Backups is what the quorum knows about metadata backups. Fields are only ever added.
type Backups struct {
	// Since is when the quorum began to record them.
	Since time.Time `json:"since,omitzero"`
	// Last is when the newest one was reported; zero if none was.
	Last time.Time `json:"last,omitzero"`
	// MaxAge is the age at which that one is too old; BackupMaxAgeDefault if zero.
	MaxAge time.Duration `json:"max_age_ns,omitempty"`
}

// backups raises that the newest backup is too old, or that the first one is overdue.
func (r *raiser) backups() {
	const next = "journalctl -u ashlar-backup on a placement member, or run ashlar backup create"
	b := r.f.Backups
	from := cmp.Or(b.Last, b.Since)
	switch {
	case from.IsZero() || r.f.Now.Sub(from) <= cmp.Or(b.MaxAge, BackupMaxAgeDefault):
	case b.Last.IsZero():
		r.add(BackupOld, "", next, "No metadata backup has been recorded since %s.", dateOf(from))
	default:
		r.add(BackupOld, "", next, "The newest metadata backup is from %s UTC.", from.UTC().Format(time.DateTime))
	}
}
