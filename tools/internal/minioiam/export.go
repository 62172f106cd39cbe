// Package minioiam imports the file of `mc admin cluster iam export` through the IAM API.
//
// Users, groups and policies keep their names and get the path /minio/, by which a later import
// recognizes and updates them. A service account becomes an access key of its parent user, limited
// by its own policy. Nothing gets more permissions than it had: what cannot be translated allows
// less or denies more, and a user whose policies are incomplete has no active key.
package minioiam

import (
	"archive/zip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"time"
)

const fileBytesMax = 256 << 20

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
	Claims                    map[string]any
	SessionPolicy             json.RawMessage
	Expiration                time.Time
}

// Read reads an export.
func Read(path string) (*Export, error) {
	archive, err := zip.OpenReader(path)
	if err != nil {
		return nil, fmt.Errorf("%s: %w: want the zip file of `mc admin cluster iam export`", path, err)
	}
	defer archive.Close()
	e := &Export{}
	for name, into := range map[string]any{"policies": &e.policies, "users": &e.users, "groups": &e.groups, "svcaccts": &e.accounts,
		"user_mappings": &e.userPolicies, "group_mappings": &e.groupPolicies, "stsuser_mappings": &e.externalPolicies} {
		f, err := archive.Open("iam-assets/" + name + ".json")
		if errors.Is(err, fs.ErrNotExist) && name == "stsuser_mappings" {
			continue
		}
		if err == nil {
			err = errors.Join(json.NewDecoder(io.LimitReader(f, fileBytesMax)).Decode(into), f.Close())
		}
		if err != nil {
			return nil, fmt.Errorf("%s is not a complete export of `mc admin cluster iam export`: %s.json: %w", path, name, err)
		}
	}
	return e, nil
}
