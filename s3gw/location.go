package s3gw

import (
	"cmp"
	"regexp"
	"slices"

	"ashlar/s3gw/s3"
	"ashlar/s3gw/store"
)

// locationEU is the old name of eu-west-1, which only location constraints use.
const locationEU = "EU"

var regionPattern = regexp.MustCompile(`^[a-z]+(-[a-z]+)*-[0-9]+$`)

// newLocation checks a location constraint, and returns what the bucket stores. Where any region
// is accepted that is only a label, and a name of another form than AWS's must be the client's own region.
func (c *call) newLocation(location string) (string, error) {
	switch {
	case location == "" || location == c.s.region && (location != usEast1 || c.s.rgw):
		return c.s.region, nil
	case c.s.anyRegion && s3.IsRegion(location) && (regionPattern.MatchString(location) || location == locationEU || location == c.auth.Region):
		return location, nil
	case c.s.anyRegion:
		return "", s3.E(s3.InvalidLocationConstraint, "The location constraint must be a region such as eu-central-1, or the region that the request is signed for.").
			With("LocationConstraint", location)
	case c.s.region == usEast1: // which nobody names: it is where buckets are without a constraint
		return "", s3.E(s3.InvalidLocationConstraint, "").With("LocationConstraint", location)
	}
	return "", s3.E(s3.IllegalLocationConstraintException, "The "+location+
		" location constraint is incompatible for the region specific endpoint this request was sent to.")
}

// locationOf returns a bucket's location. Clients sign for it, so it is one that the gateway accepts.
func (s *Server) locationOf(b *store.Bucket) string {
	if !s.anyRegion {
		return s.region
	}
	return cmp.Or(b.Region, s.region)
}

func (s *Server) regionOf(b *store.Bucket) string {
	if location := s.locationOf(b); location != locationEU {
		return location
	}
	return "eu-west-1"
}

// bucketRegion is the region of the request's bucket if that has been read, or else the gateway's.
func (c *call) bucketRegion() string {
	if a := c.known[c.bucket]; a != nil {
		return c.s.regionOf(&a.Bucket)
	}
	return c.s.region
}

// bucketsIn returns a page of the sender's buckets in a region, or of all if that is empty.
// The undo buckets of imports are listed, and counted, only for their own prefix.
func (c *call) bucketsIn(region, prefix, after string, limit int) (list []store.Bucket, more bool, err error) {
	hidden := func(b store.Bucket) bool { return isUndoBucket(b.Name) && !isUndoBucket(prefix) }
	if region == "" && !c.ownBuckets {
		page, rest, err := c.s.backend.ListBuckets(c.ctx, c.auth.Account, prefix, after, limit)
		if err != nil || !rest || !slices.ContainsFunc(page, hidden) {
			return slices.DeleteFunc(page, hidden), rest, err
		}
	}
	for {
		page, rest, err := c.s.backend.ListBuckets(c.ctx, c.auth.Account, prefix, after, bucketsMax)
		if err != nil {
			return nil, false, err
		}
		for _, b := range page {
			after = b.Name
			if hidden(b) || region != "" && c.s.regionOf(&b) != region || !c.showsBucket(&b) {
				continue
			}
			if len(list) == limit {
				return list, true, nil
			}
			list = append(list, b)
		}
		if !rest || len(page) == 0 {
			return list, false, nil
		}
	}
}
