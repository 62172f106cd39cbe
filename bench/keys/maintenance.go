package keys

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"ashlar"
	"ashlar/bench/measure"
)

const (
	// sampleEvery is the interval at which memory is read during a task.
	sampleEvery = 50 * time.Millisecond
	// journalLag is how far the journal of three hosts may be behind.
	journalLag = 5 * time.Second
)

// Task is the cost of a backup, a data check or a recovery.
type Task struct {
	Name    string        `json:"name"`
	Elapsed time.Duration `json:"elapsed_ns"`
	// CPU and PeakBytes, the resident memory, are those of the command and the cluster together.
	CPU       time.Duration `json:"cpu_ns"`
	PeakBytes int64         `json:"peak_bytes"`
	// BeforeBytes is the cluster's resident memory at the start; 0 if it was stopped.
	BeforeBytes int64 `json:"before_bytes"`
	// Outcome says what was verified, or why the task failed.
	Outcome string `json:"outcome"`
	Failed  bool   `json:"failed,omitempty"`
}

// maintain backs the store up, checks it and recovers it. Only a failed recovery ends the run at
// once, because the store is still usable after the others.
func (r *run) maintain(ctx context.Context, point *Checkpoint) (err error) {
	steps := []struct {
		name string
		do   func(context.Context, *Task) error
	}{{"backup", r.backUp}, {"data check", r.checkData}, {"recovery", r.recoverFromDisks}}
	for _, step := range steps[min(len(point.Tasks), len(steps)):] {
		r.Progress(step.name)
		task := Task{Name: step.name}
		err = step.do(ctx, &task)
		if ctx.Err() != nil {
			return ctx.Err()
		} else if err != nil {
			task.Outcome, task.Failed = err.Error(), true
		}
		point.Tasks = append(point.Tasks, task)
		r.Progress(task.line(point.Keys))
		if err := r.result.save(r.Dir); err != nil {
			return err
		}
	}
	return err
}

// failures returns an error for each task that failed.
func (r *Result) failures() (err error) {
	for _, c := range r.Checkpoints {
		for _, t := range c.Tasks {
			if t.Failed {
				err = errors.Join(err, fmt.Errorf("the %s of %d keys failed: %s", t.Name, c.Keys, t.Outcome))
			}
		}
	}
	return err
}

func (r *run) backUp(ctx context.Context, t *Task) error {
	path := filepath.Join(r.Dir, "keys.backup")
	if err := ignoreGone(os.Remove(path)); err != nil {
		return err
	}
	defer os.Remove(path)
	if _, err := r.timed(ctx, t, r.cluster.pids(), "backup", "create", path, "--dir", r.cluster.dir); err != nil {
		return err
	}
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	t.Outcome = ashlar.FormatSize(info.Size()) + ", checksums verified"
	_, err = r.timed(ctx, &Task{}, nil, "backup", "verify", path)
	return err
}

func (r *run) checkData(ctx context.Context, t *Task) error {
	out, err := r.timed(ctx, t, r.cluster.pids(), "repair", "report", "--now", "--json", "--dir", r.cluster.dir)
	if err != nil {
		return err
	}
	var report struct {
		Count struct {
			Stripes int `json:"stripes"`
			Lacking int `json:"stripes_lacking_pieces"`
			Lost    int `json:"stripes_lost"`
		}
	}
	if err := json.Unmarshal(out, &report); err != nil {
		return fmt.Errorf("ashlar repair report: %w", err)
	}
	c := report.Count
	t.Outcome = fmt.Sprintf("%d stripes for %d objects with a body, %d lack pieces, %d lost", c.Stripes, r.result.Bodies, c.Lacking, c.Lost)
	if c.Stripes < r.result.Bodies || c.Lost > 0 {
		return errors.New(t.Outcome)
	}
	return nil
}

func (r *run) recoverFromDisks(ctx context.Context, t *Task) error {
	if !r.OneServer {
		if err := ashlar.Sleep(ctx, time.Until(r.written.Add(journalLag))); err != nil {
			return err
		}
	}
	r.cluster.stop()
	r.result.Recovering = true
	if err := r.result.save(r.Dir); err != nil {
		return err
	}
	if err := r.rebuildState(ctx, t); err != nil {
		return err
	}
	again, err := start(ctx, &r.Options)
	if err != nil {
		return err
	}
	r.cluster = again
	if err := r.count(ctx); err != nil {
		return err
	}
	t.Outcome = fmt.Sprintf("all %d keys listed, %d bodies compared", r.result.Counted, len(r.result.Samples))
	return r.compareBodies()
}

// rebuildState deletes all state directories of the stopped cluster, and recovers them.
func (r *run) rebuildState(ctx context.Context, t *Task) error {
	dir := r.clusterDir()
	hosts, err := os.ReadDir(filepath.Join(dir, "hosts"))
	for _, h := range hosts {
		err = errors.Join(err, os.RemoveAll(filepath.Join(dir, "hosts", h.Name(), "state")))
	}
	if err := errors.Join(err, os.RemoveAll(filepath.Join(dir, "placement"))); err != nil {
		return err
	}
	if _, err := r.timed(ctx, t, nil, "recover", "--dir", dir); err != nil {
		return err
	}
	r.result.Recovering = false
	return r.result.save(r.Dir)
}

// timed runs an ashlar command, records what it and the servers used, and returns its output.
func (r *run) timed(ctx context.Context, t *Task, servers []int, args ...string) ([]byte, error) {
	before, err := measure.ProcessesUsage(servers)
	if err != nil {
		return nil, err
	}
	var out, messages bytes.Buffer
	cmd, begin := exec.CommandContext(ctx, r.Program, args...), time.Now()
	cmd.Stdout, cmd.Stderr = &out, &messages
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	sampling, stop := context.WithCancel(ctx)
	peak := make(chan int64)
	go func() { peak <- peakMemory(sampling, append([]int{cmd.Process.Pid}, servers...)) }()
	err = cmd.Wait()
	stop()
	t.Elapsed, t.BeforeBytes, t.PeakBytes = time.Since(begin), before.ResidentBytes, max(<-peak, before.ResidentBytes)
	if err != nil {
		return nil, fmt.Errorf("ashlar %s: %w: %s", args[0], err, bytes.TrimSpace(append(out.Bytes(), messages.Bytes()...)))
	}
	after, err := measure.ProcessesUsage(servers)
	t.CPU = after.CPU - before.CPU + cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	return out.Bytes(), err
}

// peakMemory samples the resident memory of processes until ctx ends.
func peakMemory(ctx context.Context, pids []int) (peak int64) {
	for {
		if now, err := measure.ProcessesUsage(pids); err == nil { // else the command has just ended
			peak = max(peak, now.ResidentBytes)
		}
		if ashlar.Sleep(ctx, sampleEvery) != nil {
			return peak
		}
	}
}
