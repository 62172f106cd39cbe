package s3gw

import (
	"context"
	"errors"
	"slices"

	"ashlar/placement/health"
	"ashlar/placement/topology"
	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

// classes returns the names of the storage classes, nil if there is only STANDARD.
func (s *Server) classes() (names []string) {
	if s.maps == nil {
		return nil
	}
	if m := s.maps(); m != nil && m.TableCount() > 1 {
		for _, c := range m.Classes() {
			names = append(names, c.Name)
		}
	}
	if len(names) < 2 {
		return nil
	}
	return names
}

// storageClass returns the class that a write asks for, or the bucket's default. STANDARD is empty.
func (c *call) storageClass() (string, error) {
	asked := c.header("X-Amz-Storage-Class")
	if asked == "" {
		a, err := c.access(c.bucket)
		if errors.Is(err, store.ErrNoSuchBucket) { // the write says so, after the other checks
			return "", nil
		}
		if err != nil {
			return "", err
		}
		return a.DefaultClass(), nil
	}
	if asked != topology.Standard && slices.Contains(c.s.classes(), asked) {
		return asked, nil
	}
	return s3.StorageClass(c.r.Header)
}

// status returns the function that reads the cluster's health, or nil if there is none.
func (o *Options) status() func(context.Context) (health.Status, error) {
	if o.Health == nil && o.Cluster != nil {
		return o.Cluster.Status
	}
	return o.Health
}
