package diskmgr

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"ashlar/diskmgr/probe"
)

// Light is the locate LED of a drive bay in an enclosure. It works after the drive was pulled.
type Light struct{ file string }

// ErrNoDrive is the error of LightOf for a drive that is not on the bus.
var ErrNoDrive = errors.New("this machine sees no drive with that serial number")

// LightOf finds the light of a drive in the sysfs below root. It goes by the serial number
// in the label, since the path of a dead drive may be that of a healthy one by now.
func LightOf(root, serial string) (Light, error) {
	if serial == "" {
		return Light{}, errors.New("its serial number is not known")
	}
	devices, err := probe.Devices(os.DirFS(root))
	if err != nil {
		return Light{}, err
	}
	var drive *probe.Device
	for _, d := range devices {
		if clip(d.Serial) != serial {
			continue
		}
		if drive != nil && !probe.SameDrive(d, *drive) {
			return Light{}, fmt.Errorf("both %s and %s have this serial number", drive.Path, d.Path)
		}
		drive = &d
	}
	if drive == nil {
		return Light{}, ErrNoDrive
	}
	return lightOfDrive(root, drive.Name)
}

func lightOfDrive(root, name string) (Light, error) {
	links, err := filepath.Glob(filepath.Join(root, "sys/block", name, "device/enclosure_device*/locate"))
	if err != nil || len(links) == 0 {
		return Light{}, fmt.Errorf("/dev/%s is in no enclosure that the kernel's ses driver knows", name)
	}
	file, err := filepath.EvalSymlinks(links[0])
	return Light{file}, err
}

// Set switches the light. It needs root.
func (l Light) Set(on bool) error {
	want := "0"
	if on {
		want = "1"
	}
	if err := os.WriteFile(l.file, []byte(want), 0o644); err != nil {
		return err
	}
	// The kernel reports success whatever the enclosure responds; a read asks the enclosure.
	got, err := os.ReadFile(l.file)
	if err == nil && strings.TrimSpace(string(got)) != want {
		err = errors.New("the enclosure ignored the request")
	}
	return err
}
