package drives

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"ashlar"
	"ashlar/diskmgr"
	"ashlar/diskmgr/label"
	"ashlar/internal/diskloan"
	"ashlar/placement/topology"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/cli/ui"
	"ashlar/tools/internal/cluster/rebalance"
)

// AnySerial, in place of a serial number, has Release erase whichever drive the disk is on.
const AnySerial = "any"

// Release takes a disk that is named by itself or by its device out of the cluster. Unless erase is empty, it
// is the serial number of the drive, which is then overwritten.
func (h *Host) Release(ctx context.Context, arg, erase string) error {
	if err := CheckResponding(arg); err != nil {
		return err
	}
	if erase != "" && !isDiskName(arg) && examine(ctx, arg, ashlar.ClusterID{}).State == diskmgr.Blank {
		return h.eraseBlank(ctx, arg, erase)
	}
	q, err := h.dial(ctx)
	if err != nil {
		return err
	}
	defer q.Close()
	m, err := q.Await(ctx, (*topology.Map).Formed)
	if err != nil {
		return err
	}
	id, f, err := h.findDisk(ctx, m, arg)
	if err != nil {
		return err
	}
	u, err := h.awaitSpare(ctx, q, id)
	if err != nil {
		return err
	}
	if err := h.confirmRelease(u, f, erase); err != nil {
		return err
	}
	path := f.Device.Path
	dev, err := h.GiveUp(ctx, q, id, path)
	if err != nil {
		return err
	}
	if dev != nil {
		defer dev.Close()
	}
	fmt.Fprintf(h.Out, "released %s\n", u.Name)
	h.expectRemoval(ctx, path, "")
	if diskmgr.InDirectory(path) {
		return errors.Join(os.RemoveAll(filepath.Join(filepath.Dir(path), diskmgr.ReserveFile)), ashlar.RemoveFile(path))
	}
	if err := withdrawDevice(path); err != nil || erase == "" {
		return err
	}
	return h.erase(ctx, dev, path)
}

// findDisk returns a disk and its device. The device is zero if none has the disk's label.
func (h *Host) findDisk(ctx context.Context, m *topology.Map, arg string) (id ashlar.DiskID, f diskmgr.Found, err error) {
	if isDiskName(arg) {
		return h.findNamed(ctx, m, arg)
	}
	f = examine(ctx, arg, m.Cluster)
	for id := range diskmgr.Locate(ctx, []string{f.Device.Path}, m.Cluster) {
		return id, f, nil
	}
	return id, f, notADisk(f)
}

// findNamed is findDisk for a name. After replacements, several drives have had it.
func (h *Host) findNamed(ctx context.Context, m *topology.Map, name string) (id ashlar.DiskID, f diskmgr.Found, err error) {
	disks, err := rebalance.DiskNamed(m, name)
	if err != nil {
		return id, f, exit.With(exit.Usage, err)
	}
	named := m.Disks[disks[0]]
	places, _, err := Places(h.Config.Disks)
	if err != nil {
		return id, f, orNameDevice(err)
	}
	paths := diskmgr.Locate(ctx, places, m.Cluster)
	for _, d := range m.Disks {
		switch path := paths[d.ID]; {
		case path == "":
		case d.Name == name && d.Replaced() && paths[named.ID] == "":
			named = d
		case d.Name == name+topology.ReplacedMark && !named.Drain && named.State == topology.DiskUp:
			return id, f, rejected("%s is the new drive, and is in use. For the old one, run `ashlar disk release %s`", name, ui.ShellWord(shownPath(path)))
		}
	}
	if path := paths[named.ID]; path != "" {
		f = examine(ctx, path, m.Cluster) // a bad sector may keep it from counting as ours
	}
	return named.ID, f, nil
}

func (h *Host) confirmRelease(u unassigned, f diskmgr.Found, erase string) error {
	switch path := f.Device.Path; {
	case path == "" && u.readable:
		return rejected("the daemon uses %s, but this command cannot read its label: run it as root, and name the device", u.Name)
	case path == "" && erase != "":
		return rejected("no device has the label of %s, so it cannot be erased: name the device, or leave out --erase", u.Name)
	case path == "":
		return h.Confirm(fmt.Sprintf("No device has the label of %s. Release it without changing a drive?", u.Name))
	case diskmgr.InDirectory(path) && erase != "":
		return exit.Errorf(exit.Usage, "--erase is for devices, because a file system may keep a file's old blocks: release the directory without it")
	case diskmgr.InDirectory(path):
		return h.Confirm(fmt.Sprintf("Release %s, and delete its files in %s?", u.Name, describe(f.Device)))
	case erase == "":
		return h.Confirm(fmt.Sprintf("Release %s on %s? Its bytes are not overwritten.", u.Name, describe(f.Device)))
	}
	return h.confirmErase(f, erase, "Release "+u.Name+", and overwrite")
}

func (h *Host) confirmErase(f diskmgr.Found, serial, action string) error {
	if err := checkConsent(f, serial); err != nil && serial != AnySerial {
		return err
	}
	return h.Confirm(fmt.Sprintf("%s all of %s?", action, describe(f.Device)))
}

// GiveUp removes the label of a disk that the cluster can spare, and has the daemon forget it. It does not ask.
// The caller closes the device, which is nil if the path is empty. After an interruption, the disk is blank
// or still drained.
func (h *Host) GiveUp(ctx context.Context, q Cluster, id ashlar.DiskID, path string) (*Held, error) {
	if _, err := h.secureSpare(ctx, q, id); err != nil {
		return nil, err
	}
	loan, err := diskloan.Borrow(h.Config.Dir, id.String())
	if err != nil {
		return nil, err
	}
	defer loan.End()
	if path == "" {
		return nil, loan.Release()
	}
	dev, l, err := h.holdBorrowed(ctx, path, id)
	if err != nil {
		return nil, err
	}
	// No piece can arrive from now on, but somebody may have cancelled the drain, or other disks may have failed.
	u, err := h.checkSpare(ctx, q, id)
	if errors.Is(err, errNotYet) { // closing the disk has caused that
		err = nil
	}
	if err == nil && !u.staysEmpty() {
		err = rejected("the drain of %s was cancelled", u.Name)
	}
	if err == nil {
		err = removeLabel(dev, l)
	}
	if err == nil {
		err = loan.Release()
	}
	if err != nil {
		dev.Close()
		return nil, err
	}
	return dev, nil
}

// removeLabel tolerates bad blocks, as long as no copy stays readable.
func removeLabel(dev *Held, l label.Label) error {
	end := span{l.Geometry.Device - label.AreaBytes, l.Geometry.Device} // the device may have grown since
	if err := wipe(dev, append(ends(dev), end)); err != nil {
		return err
	}
	if _, _, err := label.Read(dev); err == nil {
		return errors.New("the drive keeps its label, because it does not store what is written: pull it")
	}
	return nil
}

func (h *Host) eraseBlank(ctx context.Context, path, serial string) error {
	dev, f, err := h.holdBlank(ctx, path)
	if err != nil {
		return err
	}
	defer dev.Close()
	if err := h.confirmErase(f, serial, "Overwrite"); err != nil {
		return err
	}
	return h.erase(ctx, dev, path)
}

func (h *Host) erase(ctx context.Context, dev *Held, path string) error {
	written, read, err := h.writeAndVerify(ctx, dev, zeros)
	switch {
	case err != nil:
		fmt.Fprintf(h.Out, "The drive is not erased.\nNext:  ashlar disk release %s --erase\n", ui.ShellWord(path))
		return err
	case written.failedBytes+read.failedBytes > 0:
		return fmt.Errorf("parts of %s may still have data: use the drive's own sanitize command, or destroy it", path)
	}
	_, err = fmt.Fprintf(h.Out, "erased   %s\n", path)
	return err
}
