package store

import (
	"context"
	"strings"

	"ashlar/s3gw/internal/metadata/rowconv"
)

// settingClass is where a bucket keeps its default storage class. It is part of the format.
const settingClass = "storage-class"

// DefaultClass returns the storage class of objects that ask for none, empty for STANDARD.
func (a *Access) DefaultClass() string { return string(a.Setting(settingClass)) }

// SetDefaultClass changes that to a class that the cluster has. Gateways see it within two
// seconds. Errors: ErrNoSuchBucket; kinds besides: Invalid.
func (s *Store) SetDefaultClass(ctx context.Context, bucket, class string) error {
	m, err := s.db.Formed()
	if err != nil {
		return err
	}
	if _, defined := m.Class(class); !defined {
		var names []string
		for _, c := range m.Classes() {
			names = append(names, c.Name)
		}
		return invalid("there is no storage class %q: the cluster has %s, and `ashlar class create` adds one", class, strings.Join(names, ", "))
	}
	var value []byte
	if class = rowconv.StoredClass(class); class != "" {
		value = []byte(class)
	}
	return s.PutSetting(ctx, bucket, settingClass, value)
}
