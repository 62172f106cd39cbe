// Package minioiam imports the file of `mc admin cluster iam export` through the IAM API.
//
// Users, groups and policies get the path /minio/ and the mark of their source. A run changes only what
// has its own source's mark. A service account becomes an access key of its parent user, limited by its own policy.
// Policies keep MinIO's rules (policy.MinIOVersion). Nothing gets more permissions than it had: what
// cannot be kept allows less or denies more, and a user is suspended while its permissions are incomplete.
//
// # The steps of a run
//
// This package decides what is wanted, and package iamsync makes the changes. Part.Plan only reads:
//
//  1. It reads the destination's identities, and finds those with this source's mark (source.go). A guard
//     stops the run if the source is unclear, or if the file seems to be another store's: the file does
//     not name its store, so only the secrets of its users can show that.
//  2. It translates the file into users, groups and policies (plan.go, policy.go), with the buckets'
//     names here (rename.go).
//  3. It adopts what an older release imported without a mark, if the secrets prove its source. This
//     precedes the naming (names.go), so that an entity keeps its name and no second one is created.
//  4. It builds the wanted state (wanted.go, keys.go). Policies come first, then groups, then users,
//     because each fails with anything that it refers to: a missing policy may have denied something.
//  5. It adds what the file no longer has (remove.go). That loses its access at once, but is deleted
//     only after a final run and the time for its undo, because a deleted secret cannot be restored.
//
// Part.Apply then saves what a final run will change (undo.go), and runs the steps of package iamsync.
// Those revoke access first, and activate a key only when all its user's policies are in place. So an
// interrupted run leaves nobody with more permissions.
//
// # Files
//
//	apply.go      the phases of a run          export.go  the file
//	source.go     what is this source's        marks.go   how that is stored
//	plan.go       what the file should become  policy.go  its policies
//	names.go      the names here               rename.go  policies for renamed buckets
//	wanted.go     the wanted state             keys.go    its access keys
//	remove.go     what the file no longer has  undo.go    bringing that back
//	providers.go  MinIO's identity providers   signon.go  their settings here
//	reach.go      who can reach other buckets
package minioiam

import (
	"archive/zip"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"time"
)

// Bounds of one file in the archive, and of one of its entries.
const (
	fileBytesMax  = 64 << 20
	entriesMax    = 200_000
	entryBytesMax = 1 << 20
)

// Export is the content of the file.
type Export struct {
	policies map[string]json.RawMessage
	users    map[string]struct{ SecretKey, Status string }
	groups   map[string]struct {
		Status  string
		Members []string
	}
	accounts                    map[string]serviceAccount
	userPolicies, groupPolicies map[string]mapping
	externalPolicies            map[string]mapping
}

// mapping has the names of policies, separated by commas.
type mapping struct{ Policy string }

type serviceAccount struct {
	Parent, SecretKey, Status string
	Groups                    []string
	Claims                    claims
	SessionPolicy             json.RawMessage
	Expiration                *time.Time
}

// claims are those of a service account. One that a user of OpenID Connect made has those of its token.
type claims struct {
	Exp               json.Number
	Sub, Email, Name  optionalString
	PreferredUsername optionalString `json:"preferred_username"`
}

// optionalString is empty for a value of another type.
type optionalString string

func (s *optionalString) UnmarshalJSON(text []byte) error {
	if text[0] != '"' {
		return nil
	}
	return json.Unmarshal(text, (*string)(s))
}

// Read reads an export.
func Read(path string) (*Export, error) {
	archive, err := zip.OpenReader(path)
	if err != nil {
		return nil, fmt.Errorf("%s: %w: want the zip file of `mc admin cluster iam export`", path, err)
	}
	defer archive.Close()
	e := &Export{}
	external := readFile(archive, "stsuser_mappings", &e.externalPolicies)
	if errors.Is(external, fs.ErrNotExist) {
		external = nil
	}
	errs := []error{
		readFile(archive, "policies", &e.policies),
		readFile(archive, "users", &e.users),
		readFile(archive, "groups", &e.groups),
		readFile(archive, "svcaccts", &e.accounts),
		readFile(archive, "user_mappings", &e.userPolicies),
		readFile(archive, "group_mappings", &e.groupPolicies),
		external,
	}
	if err := cmp.Or(errs...); err != nil { // the first is enough
		return nil, fmt.Errorf("%s is not a complete export of `mc admin cluster iam export`: %w", path, err)
	}
	return e, nil
}

func readFile[T any](archive fs.FS, name string, into *map[string]T) error {
	f, err := archive.Open("iam-assets/" + name + ".json")
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err == nil && info.Size() > fileBytesMax {
		err = fmt.Errorf("it unpacks to %d bytes, and the limit is %d", info.Size(), fileBytesMax)
	}
	if err == nil {
		*into, err = decodeEntries[T](f)
	}
	if err != nil {
		return fmt.Errorf("%s.json: %w", name, err)
	}
	return nil
}

// decodeEntries reads a JSON object entry by entry, so that its text is never in memory at once.
func decodeEntries[T any](r io.Reader) (entries map[string]T, err error) {
	limited := &io.LimitedReader{R: r, N: entryBytesMax}
	defer func() {
		if err != nil && limited.N == 0 {
			err = fmt.Errorf("an entry is longer than %d bytes", entryBytesMax)
		}
	}()
	d := json.NewDecoder(limited)
	switch first, err := d.Token(); {
	case err != nil || first == nil:
		return nil, err
	case first != json.Delim('{'):
		return nil, errors.New("it is not a JSON object")
	}
	entries = map[string]T{}
	for d.More() {
		var value T
		name, err := d.Token()
		if err == nil {
			err = d.Decode(&value)
		}
		if err != nil {
			return nil, err
		}
		entries[fmt.Sprint(name)] = value
		if len(entries) > entriesMax {
			return nil, fmt.Errorf("it has more than %d entries", entriesMax)
		}
		limited.N = entryBytesMax // the limit applies to each entry
	}
	if _, err = d.Token(); err == nil {
		_, err = io.Copy(io.Discard, r) // verifies the checksum
	}
	return entries, err
}
