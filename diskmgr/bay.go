package diskmgr

// A drive that has left the bus has no link to its bay. So the bay is recorded while the drive works, as
// "ENCLOSURE/COMPONENT". The enclosure is named by its logical identifier, which a reboot does not change.

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"ashlar/diskmgr/probe"
	"ashlar/internal/timedpath"
)

// BayOf identifies the drive bay of the device at path for LightOfBay. It is empty if no enclosure reports one.
// Root has the sysfs.
func BayOf(root, path string) string {
	real, err := timedpath.EvalSymlinks(path)
	if err != nil {
		return ""
	}
	d, found := probe.Lookup(os.DirFS(root), filepath.Base(real))
	if !found {
		return ""
	}
	return bayOfDrive(root, filepath.Base(cmp.Or(d.Drive, d.Path)))
}

func bayOfDrive(root, name string) string {
	light, err := lightOfDrive(root, name)
	if err != nil {
		return ""
	}
	return light.bay()
}

func (l Light) bay() string {
	component := filepath.Dir(l.file)
	id, _ := os.ReadFile(filepath.Join(filepath.Dir(component), "id"))
	if enclosure := strings.TrimSpace(string(id)); enclosure != "" {
		return enclosure + "/" + filepath.Base(component)
	}
	return ""
}

// LightOfBay finds the light of the bay in which the drive with a serial number was last seen. It fails if
// another drive is there now, which somebody might pull.
func LightOfBay(root, bay, serial string) (Light, error) {
	devices, err := probe.Devices(os.DirFS(root))
	if err != nil {
		return Light{}, err
	}
	for _, d := range devices {
		if clip(d.Serial) != serial && bayOfDrive(root, d.Name) == bay {
			return Light{}, fmt.Errorf("another drive, %s, is in its bay now", d.Path)
		}
	}
	files, _ := filepath.Glob(filepath.Join(root, "sys/class/enclosure/*/*/locate"))
	for _, file := range files {
		if light := (Light{file}); light.bay() == bay {
			return light, nil
		}
	}
	return Light{}, errors.New("this machine sees neither the drive nor the enclosure that it was in")
}
