package installed

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"time"

	"ashlar"
	"ashlar/internal/subprocess"
)

// run starts one of the server's processes, with its messages in a file of its own.
func (s *side) run(cmd *exec.Cmd, opt subprocess.Options) (*subprocess.Process, error) {
	opt.Log = filepath.Join(s.dir, fmt.Sprint("log", len(s.children)))
	child, err := subprocess.Start(cmd, opt)
	if err != nil {
		return nil, err
	}
	s.children, s.PIDs = append(s.children, child), append(s.PIDs, child.PID())
	return child, nil
}

// await returns when ready returns nil. It fails if one of the server's processes ends.
func (s *side) await(ctx context.Context, ready func() error) error {
	for {
		err := ready()
		if err == nil {
			return nil
		}
		for _, child := range s.children {
			if child.Ended() {
				return child.Failure(fmt.Errorf("a process ended with %v", child.State()))
			}
		}
		if ashlar.Sleep(ctx, 20*time.Millisecond) != nil {
			err = fmt.Errorf("%w: %w", ctx.Err(), err)
			if len(s.children) == 0 {
				return err
			}
			return s.children[len(s.children)-1].Failure(err)
		}
	}
}
