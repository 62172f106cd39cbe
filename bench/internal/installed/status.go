package installed

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
)

// status is what the benchmarks read of `ashlar status --json`.
type status struct {
	Health string `json:"verdict"`
	// Moves is nil unless pieces are rebuilt or moved.
	Moves *struct{} `json:"moves"`
	// Verifying is nil unless rebuilt pieces wait to be read back. That is no part of a measured rebuild.
	Verifying *struct{} `json:"verifying"`
	Classes   []struct {
		SmallMax int64 `json:"small_max_bytes"`
	} `json:"classes"`
	Capacity struct {
		UsedBytes int64 `json:"used_bytes"`
	} `json:"capacity"`
}

// ashlarStatus asks the running cluster. The command fails for one that is unhealthy, but prints its status.
func (s *side) ashlarStatus(ctx context.Context) (st status, err error) {
	out, err := s.command(ctx, "status", "--json")
	if bad := json.Unmarshal(out, &st); bad != nil {
		return st, errors.Join(err, fmt.Errorf("the output of ashlar status: %w", bad))
	}
	return st, nil
}

// command runs a command of Ashlar on the server's cluster.
func (s *side) command(ctx context.Context, args ...string) ([]byte, error) {
	out, err := exec.CommandContext(ctx, s.Ashlar, append(args, "--dir", s.data())...).Output()
	if failed, ok := errors.AsType[*exec.ExitError](err); ok {
		err = fmt.Errorf("ashlar %v: %w: %s", args, err, bytes.Join(bytes.Fields(failed.Stderr), []byte(" "))) // a turn shows one line
	}
	return out, err
}
