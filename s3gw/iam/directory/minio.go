package directory

import (
	"crypto/sha256"
	"fmt"
	"net/url"
	"strings"

	"ashlar/s3gw/policy"
)

// MinIOPath begins the paths of the users, groups and policies that were imported from MinIO.
const MinIOPath = "/minio/"

// DisabledPolicy names the inline policy that denies everything to a disabled user, or to the members of a disabled group.
const DisabledPolicy = "minio-disabled"

// RootPolicy names the inline policy of the user that holds a root's service accounts.
const RootPolicy = "minio-root"

// minioListMax replaces GroupsMax and AttachedMax under MinIOPath: MinIO has no such limits.
const minioListMax = 1000

// MinIOPathOf returns the path that keeps MinIO's name of something that has another name here.
func MinIOPathOf(name string) string { return MinIOPath + url.PathEscape(name) + "/" }

// MinIOSuffix ends the name of something that has the path MinIOPathOf(name).
func MinIOSuffix(name string) string {
	sum := sha256.Sum256([]byte(name))
	return fmt.Sprintf("-%x", sum[:4])
}

// MinIOName returns the name that a user, group or policy had at MinIO, or "" if it was not imported.
func MinIOName(path, name string) string {
	rest, ok := strings.CutPrefix(path, MinIOPath)
	switch {
	case !ok:
		return ""
	case rest == "":
		return name
	}
	source, err := url.PathUnescape(strings.TrimSuffix(rest, "/"))
	if err != nil || !strings.HasSuffix(name, MinIOSuffix(source)) { // the import did not write this path
		return ""
	}
	return source
}

func listMax(p *Principal, ordinary int) int {
	if strings.HasPrefix(p.Path, MinIOPath) {
		return minioListMax
	}
	return ordinary
}

// checkIdentityDocument is checkDocument for the policy of a principal or an access key.
func (d *Directory) checkIdentityDocument(text string, bytesMax int) error {
	if policy.HasMinIOVersion([]byte(text)) {
		bytesMax = policy.MinIOBytesMax
	}
	return d.checkPermissions(text, bytesMax)
}

// checkPermissions is checkDocument for an identity or session policy.
func (d *Directory) checkPermissions(text string, bytesMax int) error {
	return checkDocument(text, policy.Identity, d.minio, bytesMax)
}
