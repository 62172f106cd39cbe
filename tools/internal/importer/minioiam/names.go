package minioiam

import (
	"errors"
	"fmt"
	"strings"

	"ashlar/s3gw/iam/directory"
	"ashlar/s3gw/minioapi"
	"ashlar/tools/internal/provision/iamsync"
)

// Limits of IAM.
const (
	pathBytesMax = 512
	listMax      = 1000 // of an imported user's or group's policies, groups and keys
)

// name gives each planned entity of a kind its name and path. One of an earlier run keeps them.
// Otherwise a name that IAM rejects, or has in any case, is replaced by one with a hash.
func (r *Part) name(kind iamsync.Kind) {
	taken := map[string]bool{}
	for _, e := range r.account.All(kind) {
		taken[strings.ToLower(e.Name)] = true
		// An entity with this source's mark is preferred to one that was adopted from an older release.
		if p := r.wants[kind][minioName(e)]; p != nil && r.owned[e.Ref] && (p.has == nil || isOlder(p.has)) {
			p.has = e
		}
	}
	bytesMax := minioapi.OtherNameMax
	if kind == kindUser {
		bytesMax = minioapi.UserNameMax
	}
	rivals := r.rivals(kind)
	for source, p := range sorted(r.wants[kind]) {
		p.name, p.path = source, directory.MinIOPath
		p.rival = rivals[source]
		switch {
		case p.has != nil:
			p.name, p.path = p.has.Name, p.has.Path
		case p.rival != nil && kind == kindUser && !p.root: // its name is its access key, and policies may use it
			p.fail(fmt.Errorf("the destination has %s, which was kept", describeOwner(p.rival, "user of this name")))
		case source == "" || len(directory.MinIOPathOf(source)) > pathBytesMax:
			p.fail(errors.New("its name is empty or too long: rename it at the source"))
		case taken[strings.ToLower(source)] || !minioapi.FitsIAM(source, bytesMax):
			p.name, p.path = minioapi.HashedName(source, "", bytesMax), directory.MinIOPathOf(source)
			if taken[strings.ToLower(p.name)] { // by another source
				p.name = minioapi.HashedName(source, "-"+r.own.source[:min(len(r.own.source), 8)], bytesMax)
			}
		}
		taken[strings.ToLower(p.name)] = true
	}
}

// rivals returns the entities that the run does not own, by their names here and at MinIO.
func (r *Part) rivals(kind iamsync.Kind) map[string]*iamsync.Entity {
	rivals := map[string]*iamsync.Entity{}
	for _, e := range r.account.All(kind) {
		if r.owned[e.Ref] {
			continue
		}
		rivals[e.Name] = e
		if isImported(e) && rivals[minioName(e)] == nil {
			rivals[minioName(e)] = e
		}
	}
	return rivals
}
