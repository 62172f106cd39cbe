package minioserver

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"ashlar/s3gw/textfile"
)

// variables are those that are not empty and not translated yet.
type variables map[string]string

// dockerSecrets is where a file without a directory is looked for.
const dockerSecrets = "/run/secrets"

// imageDefaults are set by MinIO's image, and some tools keep them when the image changes. They
// count only if their file exists.
var imageDefaults = map[string]string{
	"MINIO_ROOT_USER_FILE": "access_key", "MINIO_ROOT_PASSWORD_FILE": "secret_key",
	"MINIO_ACCESS_KEY_FILE": "access_key", "MINIO_SECRET_KEY_FILE": "secret_key",
	"MINIO_KMS_SECRET_KEY_FILE": "kms_master_key", "MINIO_KMS_MASTER_KEY_FILE": "kms_master_key", "MINIO_SSE_MASTER_KEY_FILE": "sse_master_key",
	"MINIO_CONFIG_ENV_FILE": "config.env",
}

func variablesOf(environ []string) variables {
	v := variables{}
	for _, line := range environ {
		name, value, _ := strings.Cut(line, "=")
		v[name] = value
	}
	maps.DeleteFunc(v, func(name, value string) bool { return value == "" || isImageDefault(name, value) })
	return v
}

func isImageDefault(name, value string) bool {
	if imageDefaults[name] != value {
		return false
	}
	_, err := readSecretFile(value)
	return errors.Is(err, fs.ErrNotExist)
}

func readVariables(environ []string) (variables, error) {
	v := variablesOf(environ)
	if path := v.take("MINIO_CONFIG_ENV_FILE"); path != "" {
		if err := v.addFile(path); err != nil {
			return nil, fmt.Errorf("MINIO_CONFIG_ENV_FILE: %w", err)
		}
	}
	maps.DeleteFunc(v, func(_, value string) bool { return value == "" })
	return v, nil
}

// addFile reads lines of NAME=VALUE, which override the environment.
func (v variables) addFile(path string) error {
	text, err := readSecretFile(path)
	if err != nil {
		return err
	}
	for i, line := range strings.Split(text, "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		name, value, ok := strings.Cut(strings.TrimPrefix(line, "export "), "=")
		if !ok {
			return fmt.Errorf("%s, line %d: want NAME=VALUE", path, i+1)
		}
		value = strings.TrimSpace(value)
		if n := len(value); n >= 2 && value[0] == value[n-1] && (value[0] == '"' || value[0] == '\'') {
			value = value[1 : n-1]
		}
		v[strings.TrimSpace(name)] = value
	}
	return nil
}

func readSecretFile(path string) (string, error) {
	text, err := textfile.Read(path)
	if errors.Is(err, fs.ErrNotExist) && !filepath.IsAbs(path) {
		text, err = textfile.Read(filepath.Join(dockerSecrets, path))
	}
	return string(text), err
}

func (v variables) take(name string) string {
	defer delete(v, name)
	return v[name]
}

// takeOrFile prefers the content of the file that NAME_FILE names.
func (v variables) takeOrFile(name string) (string, error) {
	value, path := v.take(name), v.take(name+"_FILE")
	if path == "" {
		return value, nil
	}
	text, err := readSecretFile(path)
	if value = strings.TrimSpace(text); err == nil && value == "" {
		err = fmt.Errorf("%s is empty", path)
	}
	if err != nil {
		return "", fmt.Errorf("%s_FILE: %w", name, err)
	}
	return value, nil
}

func isOn(value string) bool {
	return slices.Contains([]string{"on", "true", "t", "yes", "1", "enabled"}, strings.ToLower(value))
}

func isOff(value string) bool {
	return slices.Contains([]string{"off", "false", "f", "no", "0", "disabled"}, strings.ToLower(value))
}

func (v variables) sorted() []string { return slices.Sorted(maps.Keys(v)) }

// turnedOff reports whether FEATURE_ENABLE is off for FEATURE_KEY, or FEATURE_ENABLE_ID for
// FEATURE_KEY_ID. The first counts only while no ID is turned on, because keys have underscores too.
func (v variables) turnedOff(name string) bool {
	off := false
	for other, value := range v {
		if switches(other, name) {
			if !isOff(value) {
				return false
			}
			off = true
		}
	}
	return off
}

// isEnabled reports whether an ENABLE variable of a variable's feature is set, and not off.
func (v variables) isEnabled(name string) bool {
	return !v.turnedOff(name) && slices.ContainsFunc(v.sorted(), func(other string) bool { return switches(other, name) })
}

// switches reports whether one variable is the ENABLE of another's feature.
func switches(enable, name string) bool {
	feature, id, ok := strings.Cut(enable, "_ENABLE")
	if feature == "MINIO" || id != "" && id[0] != '_' { // an application's MINIO_ENABLE or MINIO_KMS_ENABLED means nothing to MinIO
		return false
	}
	return ok && strings.HasPrefix(name, feature+"_") && strings.HasSuffix(name, id)
}

// harmless matches variables that change nothing for clients: those of updates, of Bitnami's
// scripts, and those that Kubernetes sets for services named minio.
var harmless = regexp.MustCompile(`^MINIO_(UPDATE.*|CI_CD|SKIP_CLIENT|FORCE_NEW_KEYS|STARTUP_TIMEOUT|(.*_)?SERVICE_(HOST|PORT.*)|(.*_)?PORT(_[0-9]+_TCP.*)?)$`)

// left names the variables of MinIO that have no effect.
func (v variables) left() []string {
	return slices.DeleteFunc(v.sorted(), func(name string) bool {
		return !strings.HasPrefix(name, "MINIO_") || harmless.MatchString(name) || v.turnedOff(name)
	})
}
