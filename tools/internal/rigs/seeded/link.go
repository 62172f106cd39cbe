package seeded

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"ashlar/internal/race"
)

// ErrUnsupported means that the test was built in a way that Relink cannot work with.
var ErrUnsupported = errors.New("the Go runtime cannot be seeded")

// BinaryEnv is the variable that names a file for the new binary, so that it outlasts "go test".
const BinaryEnv = "ASHLAR_SEEDED_BINARY"

// raceFlag gives the new binary the race detector if this one has it.
var raceFlag = "-race=" + strconv.FormatBool(race.Enabled)

// Relink replaces this process by the same test with the edited runtime. It returns nil if the
// binary has that already. It links the very archives from which "go test" linked this binary,
// so it compiles only the edited packages, and never tests other code than was asked for.
func Relink() error {
	if Linked() {
		return nil
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	dir := filepath.Dir(self) // "go test" removes it
	config, err := os.ReadFile(filepath.Join(dir, "importcfg.link"))
	if err != nil {
		return fmt.Errorf(`%w: the test was not started by "go test"`, ErrUnsupported)
	}
	archives, err := compile(dir)
	if err != nil {
		return err
	}
	first, _, _ := strings.Cut(string(config), "\n")
	_, main, _ := strings.Cut(first, "=")
	configFile, binary := filepath.Join(dir, "importcfg.seeded"), cmp.Or(os.Getenv(BinaryEnv), filepath.Join(dir, "seeded.test"))
	// The last line for a package counts.
	if err := os.WriteFile(configFile, fmt.Appendf(config, "\n%s\n", archives), 0o600); err != nil {
		return err
	}
	if _, err := goTool("tool", "link", raceFlag, "-s", "-w", "-X=testing.testBinary=1", "-importcfg", configFile, "-o", binary, main); err != nil {
		return err
	}
	return syscall.Exec(binary, append([]string{binary}, os.Args[1:]...), os.Environ())
}

// compile builds the edited packages, and returns their lines for the linker's configuration.
func compile(dir string) (string, error) {
	args := []string{"list", raceFlag, "-export", "-f", "packagefile {{.ImportPath}}={{.Export}}"}
	trimmed := false
	if info, ok := debug.ReadBuildInfo(); ok {
		trimmed = slices.Contains(info.Settings, debug.BuildSetting{Key: "-trimpath", Value: "true"})
	}
	env, err := goTool("env", "GOROOT", "GOMODCACHE")
	if err != nil {
		return "", err
	}
	root, modules, _ := strings.Cut(env, "\n")
	if strings.HasPrefix(root, modules+"/") {
		return "", fmt.Errorf("%w: an overlay cannot change a toolchain in the module cache; install this Go version", ErrUnsupported)
	}
	overlay, err := writeOverlay(filepath.Join(root, "src"), dir, edits)
	if err != nil {
		return "", err
	}
	args = append(args, "-overlay", overlay)
	if trimmed {
		args = append(args, "-trimpath")
	} else { // file names are part of what the linker verifies, and the compiler abbreviates those of the originals. A quote cannot come first.
		args = append(args, fmt.Sprintf("-gcflags=-e '-trimpath=%s=>$GOROOT/src'", filepath.Join(dir, copiesDir)))
	}
	for _, e := range edits {
		args = append(args, path.Dir(e.file))
	}
	return goTool(args...)
}

const copiesDir = "edited"

// writeOverlay writes edited copies of the sources to dir, and returns the file that lists them.
func writeOverlay(sources, dir string, edits []edit) (string, error) {
	copies := map[string]string{}
	for _, e := range edits {
		original := filepath.Join(sources, e.file)
		from, ok := copies[original]
		if !ok {
			from, copies[original] = original, filepath.Join(dir, copiesDir, e.file)
		}
		if err := os.MkdirAll(filepath.Dir(copies[original]), 0o700); err != nil {
			return "", err
		}
		text, err := os.ReadFile(from)
		switch {
		case e.old == "":
			text = []byte(e.new)
		case err != nil:
			return "", err
		case bytes.Count(text, []byte(e.old)) == 1:
			text = bytes.Replace(text, []byte(e.old), []byte(e.new), 1)
		default:
			return "", fmt.Errorf("%s does not contain %q exactly once: adapt tools/internal/rigs/seeded/edits.go to this Go version", original, e.old)
		}
		if err := os.WriteFile(copies[original], text, 0o600); err != nil {
			return "", err
		}
	}
	list, err := json.Marshal(map[string]any{"Replace": copies})
	if err != nil {
		return "", err
	}
	name := filepath.Join(dir, "overlay.json")
	return name, os.WriteFile(name, list, 0o600)
}

func goTool(args ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.Command("go", args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("go %s %s: %w: %s", args[0], args[1], err, &stderr)
	}
	return strings.TrimSpace(string(out)), nil
}
