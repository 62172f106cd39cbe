package minioiam

import (
	"errors"
	"regexp"
	"strings"

	"ashlar/s3gw/iam/directory"
)

// Limits of IAM.
const (
	userNameMax  = 64
	otherNameMax = 128
	pathBytesMax = 512
	listMax      = 1000 // of an imported user's or group's policies, groups and keys
)

var (
	notInNames   = regexp.MustCompile(`[^A-Za-z0-9_+=,.@-]`)
	errNameTaken = errors.New("the destination has its own of this name, which was kept")
)

// name gives each planned entity of a kind its name and path. One of an earlier run keeps them.
// Otherwise a name that IAM rejects, or has in any case, is replaced by one with a hash.
func (r *run) name(kind string) {
	taken := map[string]string{}
	for _, e := range r.has.all[kind] {
		taken[strings.ToLower(e.name())] = e.name()
	}
	bytesMax := otherNameMax
	if kind == kindUser {
		bytesMax = userNameMax
	}
	for source, p := range sorted(r.wants[kind]) {
		p.name, p.path = source, directory.MinIOPath
		holder := taken[strings.ToLower(source)]
		switch p.has = r.has.imported[kind][source]; {
		case p.has != nil:
			p.name, p.path, p.arn = p.has.name(), p.has.Path, p.has.Arn
		case holder == source && kind == kindUser: // it may be meant to replace the imported one
			p.fail(errNameTaken)
		case source == "" || len(directory.MinIOPathOf(source)) > pathBytesMax:
			p.fail(errors.New("its name is empty or too long: rename it at the source"))
		case holder != "" || len(source) > bytesMax || notInNames.MatchString(source):
			suffix, stem := directory.MinIOSuffix(source), notInNames.ReplaceAllString(source, "_")
			p.name, p.path = stem[:min(len(stem), bytesMax-len(suffix))]+suffix, directory.MinIOPathOf(source)
		}
		taken[strings.ToLower(p.name)] = p.name
	}
}
