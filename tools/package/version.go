package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"time"
)

const versionFile = "tools/ashlar/version.go"

var (
	declaredVersion = regexp.MustCompile(`(?m)^var version = "(.+)"`)
	// validVersion fits into a file name, an image tag and a Kubernetes label.
	validVersion    = regexp.MustCompile(`^[[:alnum:]]([\w.+~-]{0,61}[[:alnum:]])?$`)
	semanticVersion = regexp.MustCompile(`^(\d+)(\.\d+)?(\.\d+)?((-[[:alnum:].-]+)?(\+[[:alnum:].-]+)?)$`)
	notInTag        = regexp.MustCompile(`[^\w.-]`)
)

func commitTime() (time.Time, error) {
	text := os.Getenv("SOURCE_DATE_EPOCH")
	if text == "" {
		var err error
		if text, err = run(nil, "git", "log", "-1", "--format=%ct"); err != nil {
			return time.Time{}, fmt.Errorf("%w: outside a clone set SOURCE_DATE_EPOCH", err)
		}
	}
	seconds, err := strconv.ParseInt(text, 10, 64)
	return time.Unix(seconds, 0).UTC(), err
}

func sourceVersion() (string, error) {
	text, err := os.ReadFile(versionFile)
	found := declaredVersion.FindSubmatch(text)
	if found == nil {
		return "", cmp.Or(err, errors.New(versionFile+" declares no version"))
	}
	return string(found[1]), nil
}

// versionOf adds the commit to a version between releases, so that later builds sort higher.
func versionOf(date time.Time) (string, error) {
	version, err := sourceVersion()
	if _, noClone := os.Stat(".git"); err != nil || noClone != nil {
		return version, err
	}
	changes, errChanges := run(nil, "git", "status", "--porcelain")
	commit, errCommit := run(nil, "git", "rev-parse", "HEAD")
	if err := cmp.Or(errChanges, errCommit); err != nil {
		return "", err
	}
	if !strings.HasSuffix(version, "-dev") {
		if changes != "" {
			return "", fmt.Errorf("this is not release %s, because files have changed: undo that, or set -version\n%s", version, changes)
		}
		return version, nil
	}
	version += fmt.Sprintf(".%s.g%.8s", date.Format("20060102150405"), commit)
	if changes != "" {
		version += ".dirty"
	}
	return version, nil
}

// packageVersion makes dpkg and rpm sort a prerelease before its release.
func packageVersion(version string) string { return strings.ReplaceAll(version, "-", "~") }

func imageTag(version string) string { return notInTag.ReplaceAllString(version, "-") }

// chartVersion has the three numbers that Helm needs. It is empty if the version cannot have them.
func chartVersion(version string) string {
	m := semanticVersion.FindStringSubmatch(version)
	if m == nil {
		return ""
	}
	return m[1] + cmp.Or(m[2], ".0") + cmp.Or(m[3], ".0") + m[4]
}
