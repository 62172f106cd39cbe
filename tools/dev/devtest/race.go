package devtest

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"ashlar/internal/race/racetest"
)

// AtOnce returns how many tests with clusters may run side by side: n, or fewer under the race
// detector, because starved servers take each other for dead.
func AtOnce(n int) int { return racetest.Scaled(n, min(n, 2)) }

// raceLog begins the name of the file to which a child's race detector writes. The process id follows.
const raceLog = "race"

// collectRaces makes the children of this process write their reports to files in dir. Their exit
// codes would not tell, because tests kill them.
func collectRaces(dir string) error {
	// By default the detector also delays the exit of each command by a second.
	return os.Setenv("GORACE", fmt.Sprintf("%s log_path='%s' atexit_sleep_ms=0", os.Getenv("GORACE"), filepath.Join(dir, raceLog)))
}

// reportedRaces returns an error with the reports that children have written to dir.
func reportedRaces(dir string) error {
	names, err := fs.Glob(os.DirFS(dir), raceLog+".*")
	errs := []error{err}
	for _, name := range names {
		report, err := os.ReadFile(filepath.Join(dir, name))
		errs = append(errs, err, fmt.Errorf("the race detector reports in a child process (%s):\n%s", name, report))
	}
	return errors.Join(errs...)
}
