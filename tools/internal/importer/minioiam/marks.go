package minioiam

// A user, group or policy has the origin import.SOURCE, and a note with the source's record.
// An access key has the origin minio.SOURCE.STATE. Whatever a final run has removed also has
// .UNTIL at the end: the Unix time after which it is deleted.

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	"ashlar/s3gw/iam/directory"
	"ashlar/tools/internal/provision/iamsync"
)

const (
	originPrefix = "import"
	// keyPrefix is the one that version 4 knows, so that it can manage the keys after a rollback. It would
	// delete those of all other sources, so the keys have originPrefix instead when there are several.
	keyPrefix = "minio"
)

// record identifies a source. It is the note of each of its users, groups and policies.
type record struct {
	URL        string `json:"url"`
	Deployment string `json:"deployment,omitempty"`
	Key        string `json:"key"`
	// Names is a digest of the options that rename buckets, or empty without them.
	Names string `json:"names,omitempty"`
}

// marks makes the marks of one source.
type marks struct {
	source string
	record record
	// several says that other sources have identities in the account.
	several bool
}

func withUntil(origin string, until time.Time) string {
	if until.IsZero() {
		return origin
	}
	return fmt.Sprint(origin, ".", until.Unix())
}

func parseUntil(text string) time.Time {
	seconds, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return time.Time{}
	}
	return time.Unix(seconds, 0)
}

// entity returns the mark of a user, group or policy. until is zero unless it is removed.
func (m marks) entity(until time.Time) iamsync.Mark {
	note, _ := json.Marshal(m.record) // strings
	return iamsync.Mark{Origin: withUntil(originPrefix+"."+m.source, until), Note: string(note)}
}

// sourceOf returns "" for an entity that has no mark of an import.
func sourceOf(e *iamsync.Entity) (source string, until time.Time) {
	rest, ok := strings.CutPrefix(e.Origin, originPrefix+".")
	if !ok {
		return "", time.Time{}
	}
	source, rest, _ = strings.Cut(rest, ".")
	return source, parseUntil(rest)
}

func recordOf(e *iamsync.Entity) (r record) {
	_ = json.Unmarshal([]byte(e.Note), &r) // a damaged note matches no source
	return r
}

// minioName returns the name that an entity had at MinIO, or "" if it has no path of an import.
func minioName(e *iamsync.Entity) string { return directory.MinIOName(e.Path, e.Name) }

// isOlder reports whether a release that set no marks has imported an entity. Its source is unknown.
func isOlder(e *iamsync.Entity) bool { return e.Origin == "" && minioName(e) != "" }

func isImported(e *iamsync.Entity) bool {
	source, _ := sourceOf(e)
	return source != "" && minioName(e) != "" || isOlder(e)
}

// keyState says why the import has deactivated an access key.
type keyState string

const (
	keyOn       keyState = "on"       // it has not: if the key is inactive, that is an administrator's doing
	keyDisabled keyState = "disabled" // it is disabled at the source, or outdated
	keyDormant  keyState = "dormant"  // the source uses LDAP, and rejects its user
	keyGone     keyState = "gone"     // it worked until the export no longer had it
)

// originGiven is what IAM shows for a key that version 3 or an administrator has imported.
const originGiven = "given"

// keyMark is the origin of an access key.
type keyMark struct {
	// source is empty for a key of an older release.
	source string
	state  keyState
	until  time.Time
}

func (m marks) key(state keyState, until time.Time) string {
	prefix := keyPrefix
	if m.several {
		prefix = originPrefix
	}
	return withUntil(prefix+"."+m.source+"."+string(state), until)
}

// markOf returns false for a key that no import has marked.
func markOf(k iamsync.ListedKey) (m keyMark, marked bool) {
	fields := strings.Split(k.Origin, ".")
	switch {
	case k.Origin == "minio-disabled":
		return keyMark{state: keyDisabled}, true
	case len(fields) < 3 || fields[0] != keyPrefix && fields[0] != originPrefix:
		return keyMark{state: keyOn}, k.Origin == "minio"
	}
	m = keyMark{source: fields[1], state: keyState(fields[2])}
	if len(fields) > 3 {
		m.until = parseUntil(fields[3])
	}
	return m, true
}

// deactivatedHere reports whether an administrator has deactivated a key.
func deactivatedHere(k iamsync.ListedKey) bool {
	m, _ := markOf(k)
	return !k.Active() && m.state == keyOn
}
