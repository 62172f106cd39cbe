package replica

import (
	"context"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/wire"
)

// callOptions decide which calls a replica accepts, and when it responds. Each exported method reads
// them once, with optionsOf, and passes them on as an argument.
type callOptions struct {
	meta.Options
	// importRun names the restore or recovery whose rows the call brings. It is zero for an ordinary call.
	importRun ashlar.ID
	// unjournaled lets a read show rows that the journal lacks; see wire.WithUnjournaled.
	unjournaled bool
}

func optionsOf(ctx context.Context) callOptions {
	return callOptions{Options: meta.OptionsOf(ctx), importRun: wire.ImportOf(ctx), unjournaled: wire.Unjournaled(ctx)}
}

func (o callOptions) imports() bool { return !o.importRun.IsZero() }
