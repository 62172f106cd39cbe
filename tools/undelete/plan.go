package undelete

import "cmp"

// plan is what the versions of one key come to.
type plan struct {
	latest *version
	// touched says that any version is to be undone, be it under newer ones.
	touched bool
	// before is the newest version that is not to be undone.
	before *version
	// overwrite is the newest content above before, markers are those above both.
	overwrite *version
	markers   []*version
}

// add takes the versions from the newest to the oldest.
func (p *plan) add(v *version, undo bool) {
	p.latest = cmp.Or(p.latest, v)
	p.touched = p.touched || undo
	switch {
	case p.before != nil:
	case !undo:
		p.before = v
	case p.overwrite != nil:
	case v.marker():
		p.markers = append(p.markers, v)
	default:
		p.overwrite = v
	}
}

// result is what becomes of the key if all goes well.
func (p *plan) result() Result {
	r := Result{Type: Skipped, Key: p.latest.Key}
	existed := p.before != nil && !p.before.marker()
	switch {
	case p.before == p.latest:
		r.Reason = "it was changed again afterwards"
	case existed && p.overwrite != nil:
		r.Type, r.Version = Reverted, p.before.ID
	case existed:
		r.Type, r.Version = Undeleted, p.before.ID
	case p.overwrite != nil && len(p.markers) > 0:
		r.Type, r.Version = Undeleted, p.overwrite.ID
	case p.before != nil:
		r.Reason = "it was deleted already before these changes"
	default:
		r.Reason = "it has no earlier version"
	}
	return r
}
