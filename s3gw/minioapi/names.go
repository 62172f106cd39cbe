package minioapi

import (
	"regexp"

	"ashlar/s3gw/iam/directory"
)

// The names of inline policies that stand for what IAM lacks.
const (
	// RootPolicy marks the user that holds the service accounts of MinIO's root, and has its permissions.
	RootPolicy = directory.RootPolicy
	// DisabledPolicy denies everything to a disabled user, or to the members of a disabled group.
	DisabledPolicy = directory.DisabledPolicy
)

// Origin marks what mc has created, so that an import does not take it for its own.
const Origin = directory.MinIOOrigin

// The lengths of IAM's names: of a user, and of a group or policy.
const (
	UserNameMax  = 64
	OtherNameMax = 128
)

var notInNames = regexp.MustCompile(`[^A-Za-z0-9_+=,.@-]`)

// FitsIAM reports whether IAM accepts a name of MinIO that is not empty.
func FitsIAM(name string, bytesMax int) bool {
	return len(name) <= bytesMax && !notInNames.MatchString(name)
}

// HashedName replaces a name that IAM rejects, or has in another case. It goes with directory.MinIOPathOf.
func HashedName(name, infix string, bytesMax int) string {
	suffix, stem := infix+directory.MinIOSuffix(name), notInNames.ReplaceAllString(name, "_")
	return stem[:min(len(stem), bytesMax-len(suffix))] + suffix
}
