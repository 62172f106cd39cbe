// Package accesskey finds the access key that the caller of a command has named, in flags or in
// the environment.
//
// It never chooses between two keys, and never passes over a way of naming one that it cannot
// read, such as a profile: the command would then act for somebody else. It knows no cluster and
// no root key. The commands and the benchmark call it.
package accesskey

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

// Key is an access key. Token is that of temporary credentials.
type Key struct{ ID, Secret, Token string }

// Named completes the key of the flags from the environment. An id in the flags selects the pair of
// variables that has it. What the caller has not given stays empty. Errors are usage errors.
func Named(flags Key, getenv func(string) string) (Key, error) {
	own := Key{ID: getenv("ASHLAR_ACCESS_KEY"), Secret: getenv("ASHLAR_SECRET_KEY")}
	aws := Key{getenv("AWS_ACCESS_KEY_ID"), getenv("AWS_SECRET_ACCESS_KEY"), getenv("AWS_SESSION_TOKEN")}
	k := flags
	if k.ID == "" {
		if own.ID != "" && aws.ID != "" && own.ID != aws.ID {
			return Key{}, fmt.Errorf("ASHLAR_ACCESS_KEY and AWS_ACCESS_KEY_ID are different keys: choose one with --access-key %q or --access-key %q", own.ID, aws.ID)
		}
		k.ID = cmp.Or(own.ID, aws.ID)
		if name := unsupported(getenv, k.ID, aws.ID != ""); name != "" {
			return Key{}, fmt.Errorf("%s names a key in a way that ashlar does not read: unset it, or name a key with --access-key. "+
				"Its secret comes from AWS_SECRET_ACCESS_KEY, ASHLAR_SECRET_KEY or --secret-key", name)
		}
	}
	switch {
	case k.Secret != "":
	case own.ID == k.ID && aws.ID == k.ID && k.ID != "" && own.Secret != "" && aws.Secret != "" && own.Secret != aws.Secret:
		return Key{}, fmt.Errorf("ASHLAR_SECRET_KEY and AWS_SECRET_ACCESS_KEY are different secrets for the key %q: set both to the right one", k.ID)
	default:
		k.Secret = cmp.Or(own.secretOf(k.ID), aws.secretOf(k.ID), own.secretOf(""), aws.secretOf(""))
	}
	if k.ID == aws.ID {
		k.Token = aws.Token
	}
	return k, nil
}

func (k Key) secretOf(id string) string {
	if k.ID != id {
		return ""
	}
	return k.Secret
}

// credentialSetting finds the settings of AWS's shared files that give a profile credentials.
var credentialSetting = regexp.MustCompile(`(?im)^\s*(aws_access_key_id|credential_process|role_arn|sso_\w+)\s*[=:](.*)`)

// sectionHeading finds the name of a profile in these files.
var sectionHeading = regexp.MustCompile(`^\s*\[\s*(?:profile\s+)?["']?(.*?)["']?\s*\]`)

// hasOtherKey reports whether a profile may have other credentials than the key id.
func hasOtherKey(getenv func(string) string, profile, id string) bool {
	for variable, file := range map[string]string{"AWS_SHARED_CREDENTIALS_FILE": "credentials", "AWS_CONFIG_FILE": "config"} {
		path := cmp.Or(getenv(variable), "~/.aws/"+file)
		if rest, ok := strings.CutPrefix(path, "~/"); ok {
			path = filepath.Join(getenv("HOME"), rest)
		}
		text, err := os.ReadFile(path)
		if err != nil && !os.IsNotExist(err) {
			return true
		}
		section := ""
		for line := range strings.Lines(string(text)) {
			if m := sectionHeading.FindStringSubmatch(line); m != nil {
				section = m[1]
			} else if m := credentialSetting.FindStringSubmatch(line); m != nil && section == profile && strings.TrimSpace(m[2]) != id {
				return true
			}
		}
	}
	return false
}

// unsupported returns a variable with which AWS's tools could use another key than id, or "".
// hasAWSKey says that AWS_ACCESS_KEY_ID is set, which all of them prefer to files and roles.
func unsupported(getenv func(string) string, id string, hasAWSKey bool) string {
	for _, name := range []string{"AWS_PROFILE", "AWS_DEFAULT_PROFILE"} {
		// Beside such a key, a profile often has only settings, such as a region.
		if profile := getenv(name); profile != "" && (!hasAWSKey || hasOtherKey(getenv, profile, id)) {
			return name
		}
	}
	if hasAWSKey {
		return ""
	}
	if legacy := getenv("AWS_ACCESS_KEY"); legacy != "" && legacy != id {
		return "AWS_ACCESS_KEY"
	}
	if getenv("AWS_WEB_IDENTITY_TOKEN_FILE") != "" {
		return "AWS_WEB_IDENTITY_TOKEN_FILE"
	}
	for _, name := range []string{"AWS_SHARED_CREDENTIALS_FILE", "AWS_CONFIG_FILE"} {
		if path := getenv(name); path != "" {
			if text, err := os.ReadFile(path); credentialSetting.Match(text) || err != nil && !os.IsNotExist(err) {
				return name
			}
		}
	}
	return ""
}
