package keys

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"ashlar/bench/internal/installed"
	"ashlar/bench/measure"
	"ashlar/bench/s3"
	"ashlar/internal/subprocess"
)

// cluster is a running `ashlar dev`, with the processes that it started.
type cluster struct {
	dir     string
	process *subprocess.Process // the first one
	errors  *bytes.Buffer       // its standard error, to be read once it has ended

	S3        string `json:"s3"`
	Admin     string `json:"admin"`
	AccessKey string `json:"access_key"`
	SecretKey string `json:"secret_key"`
}

// metadataCache is for 10,000,000 keys on a host of some 8 GiB.
const metadataCache = "512MiB"

// goneMax bounds the wait for processes that were killed.
const goneMax = 30 * time.Second

// start starts the cluster in the directory, with its data if it has some, and
// returns when it serves.
func start(ctx context.Context, o *Options) (*cluster, error) {
	o.Progress("starting the cluster")
	c := &cluster{dir: o.clusterDir(), errors: &bytes.Buffer{}}
	args := []string{"dev", "--json", "--dir", c.dir, "--s3", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0",
		"--metadata-cache", metadataCache}
	args = append(args, installed.AsSeparateMachines(ctx, o.Program)...)
	if _, err := os.Stat(c.dir); err != nil {
		args = append(args, "--hosts", "1", "--members", "1", "--disk-size", "64GiB") // sparse, for the journal
		if o.OneServer {
			args = append(args, "--zones", "1", "--disks", "4", "--code", "2+2")
		} else {
			args = append(args, "--zones", "3", "--disks", "2")
		}
	}
	if o.Processes {
		args = append(args, "--processes", "--gateways", "1")
	}
	if o.PartitionSize != "" {
		args = append(args, "--partition-size", o.PartitionSize)
	}
	if o.Profile != "" {
		args = append(args, "--cpu-profile", o.Profile)
	}
	cmd := exec.Command(o.Program, args...)
	cmd.Stderr = c.errors
	if err := c.launch(ctx, cmd); err != nil {
		return nil, fmt.Errorf("the cluster did not start: %w: %s", err, bytes.TrimSpace(c.errors.Bytes()))
	}
	return c, nil
}

// launch runs the command and reads the addresses and keys that it prints. After an error no
// process is left.
func (c *cluster) launch(ctx context.Context, cmd *exec.Cmd) (err error) {
	if c.process, err = subprocess.Start(cmd, subprocess.Options{ReadyLine: true}); err != nil {
		return err
	}
	line, err := c.process.ReadyLine(ctx)
	if err == nil {
		err = json.Unmarshal(line, c)
	}
	if err != nil {
		c.kill()
	}
	return err
}

// stop ends the cluster cleanly, so that it writes its profile.
func (c *cluster) stop() {
	_ = c.process.Signal(os.Interrupt) // gone already is as good
	c.process.EndsWithin(goneMax)
	c.kill()
}

// kill sends SIGKILL to every process of the cluster and waits until they are gone.
func (c *cluster) kill() {
	all := c.pids()
	c.process.Stop(os.Kill)
	for end := time.Now().Add(goneMax); time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		alive := false
		for _, pid := range all {
			// The others die with the first one; it is sure only once they are gone.
			alive = alive || pid != c.process.PID() && running(pid)
		}
		if !alive {
			return
		}
	}
}

// running reports whether the process exists and is no zombie.
func running(pid int) bool {
	raw, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return false
	}
	_, state, _ := bytes.Cut(raw, []byte(") "))
	return len(state) > 0 && state[0] != 'Z'
}

// pids lists the first process and its children.
func (c *cluster) pids() []int {
	pid := c.process.PID()
	all := []int{pid}
	lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid)) // the pattern is good
	for _, list := range lists {
		raw, err := os.ReadFile(list)
		if err != nil {
			continue // the thread ended
		}
		for _, text := range strings.Fields(string(raw)) {
			if child, err := strconv.Atoi(text); err == nil {
				all = append(all, child)
			}
		}
	}
	return all
}

// usage is what all processes have used until now.
func (c *cluster) usage() (measure.Usage, error) {
	if c.process.Ended() {
		return measure.Usage{}, fmt.Errorf("the cluster ended: %s", bytes.TrimSpace(c.errors.Bytes()))
	}
	return measure.ProcessesUsage(c.pids())
}

// metaBytes sums what the metadata stores of all hosts take on disk.
func (c *cluster) metaBytes() (sum int64, hosts int, err error) {
	stores, err := filepath.Glob(filepath.Join(c.dir, "hosts", "*", "state", "meta*"))
	if err != nil {
		return 0, 0, err
	}
	for _, dir := range stores {
		err = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() {
				return ignoreGone(err)
			}
			info, err := d.Info()
			if err != nil {
				return ignoreGone(err)
			}
			if s, ok := info.Sys().(*syscall.Stat_t); ok {
				sum += s.Blocks * 512
			}
			return nil
		})
		if err != nil {
			return 0, 0, err
		}
	}
	return sum, len(stores), nil
}

// ignoreGone is for files that a compaction removes meanwhile.
func ignoreGone(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

func (c *cluster) client() (*s3.Client, error) {
	return s3.NewClient(c.S3, c.AccessKey, c.SecretKey, region, requestTimeout)
}

// longestPause is that of all splits since the cluster started. Only a cluster in one process
// reports it.
func (c *cluster) longestPause(ctx context.Context) (time.Duration, error) {
	seconds, err := c.metric(ctx, "ashlar_partition_longest_pause_seconds")
	return time.Duration(seconds * float64(time.Second)), err
}

// listScans counts the scans of all listings so far. It is 0 for separate processes and older releases.
func (c *cluster) listScans(ctx context.Context) (float64, error) {
	n, err := c.metric(ctx, "ashlar_list_scans_total")
	if errors.Is(err, errNoMetric) {
		return 0, nil
	}
	return n, err
}

var errNoMetric = errors.New("the cluster lacks the metric")

// metric reads one that has no labels.
func (c *cluster) metric(ctx context.Context, name string) (float64, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, c.Admin+"/metrics", nil)
	if err != nil {
		return 0, err
	}
	req.Header.Set("Authorization", "Bearer "+c.SecretKey)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		return 0, err
	}
	_, rest, found := strings.Cut(string(text), "\n"+name+" ")
	if !found {
		return 0, fmt.Errorf("%w %s (%s)", errNoMetric, name, resp.Status)
	}
	value, _, _ := strings.Cut(rest, "\n")
	return strconv.ParseFloat(value, 64)
}
