package store

import (
	"context"
	"strings"

	"ashlar/placement/topology"
)

// settingClass is where a bucket keeps its default storage class. It is part of the format.
const settingClass = "storage-class"

// DefaultClass returns the storage class of objects that ask for none, empty for STANDARD.
func (a *Access) DefaultClass() string { return string(a.Setting(settingClass)) }

// SetDefaultClass changes that to a class that the cluster has. Gateways see it within two
// seconds. Errors: ErrNoSuchBucket; kinds besides: Invalid.
func (s *Store) SetDefaultClass(ctx context.Context, bucket, class string) error {
	m, err := s.formed()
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
	if class = storedClass(class); class != "" {
		value = []byte(class)
	}
	return s.PutSetting(ctx, bucket, settingClass, value)
}

// storedClass is how a row names a class.
func storedClass(name string) string {
	if name == topology.Standard {
		return ""
	}
	return name
}

// writeClass is the class that stores what has this label: empty for STANDARD, which also stands
// for every name that the operator has not defined.
func writeClass(m *topology.Map, label string) string {
	if label == "" {
		return ""
	}
	class, _ := m.Class(label)
	return storedClass(class.Name)
}
