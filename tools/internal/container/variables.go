package container

// A misspelled variable must not pass for a setting.

import (
	"os"
	"regexp"
	"slices"
	"strings"
)

// ofCommands are read by commands that may run in the container.
var ofCommands = regexp.MustCompile(`^ASHLAR_(ADMIN|CLUSTER|GATEWAYS|TLS_DIR|TLS_MODE|(BACKUP|SOURCE)_(ACCESS_KEY|SECRET_KEY|SESSION_TOKEN)|BACKUP_REGION)=`)

// ofClusters are not read by a single container.
var ofClusters = regexp.MustCompile(`^ASHLAR_(NAME|RACK)=`)

// serviceLink matches what Kubernetes sets for each Service whose name begins with ashlar.
var serviceLink = regexp.MustCompile(`^ASHLAR_(\w+_)?(SERVICE_(HOST|PORT\w*)=|PORT=(tcp|udp|sctp)://|PORT_\d+_(TCP|UDP|SCTP)\w*=)`)

// rejectUnknown fails for a variable ASHLAR_* that was not read, and that the provision file does not mention.
func (o *Container) rejectUnknown(read map[string]bool) error {
	provisioning, _ := os.ReadFile(o.getenv("ASHLAR_PROVISION_FILE")) // the status reports that
	var unknown []string
	for _, line := range o.Environ {
		name, _, _ := strings.Cut(line, "=")
		switch {
		case !strings.HasPrefix(strings.ToUpper(name), "ASHLAR_") || read[name] || o.getenv(name) == "":
		case ofCommands.MatchString(line) || ofClusters.MatchString(line) || serviceLink.MatchString(line):
		case !strings.Contains(string(provisioning), name):
			unknown = append(unknown, name)
		}
	}
	if len(unknown) == 0 {
		return nil
	}
	slices.Sort(unknown)
	return invalid("%s: Ashlar has no such variable. Correct or remove it; `ashlar container --help` lists all", strings.Join(slices.Compact(unknown), ", "))
}

var absolutePath = regexp.MustCompile(`/[^\s"']+`)

// namedFiles returns the paths in the variables that can name files.
func (o *Container) namedFiles() (paths []string) {
	for _, line := range o.Environ {
		switch name, value, _ := strings.Cut(line, "="); {
		case strings.HasSuffix(name, "_FILE"):
			paths = append(paths, value)
		case name == "ASHLAR_GATEWAY_CONFIG":
			paths = append(paths, absolutePath.FindAllString(value, -1)...)
		}
	}
	return paths
}
