package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"sync"
	"time"

	"ashlar"
	"ashlar/tools/internal/importer"
	"ashlar/tools/internal/importer/importplan"
	"ashlar/tools/internal/importer/minioiam"
	"ashlar/tools/internal/provision/iamsync"
)

// identities returns the part of a run that imports an export, and its totals, which are nil without an export.
func (o *importFlags) identities(ctx context.Context, export *minioiam.Export) (importplan.Part, *minioiam.Totals) {
	source := o.Source
	providers := sync.OnceValues(func() (*minioiam.Providers, error) { return minioiam.AskProviders(ctx, source) })
	part := minioiam.New(export, iamsync.NewClient(o.Destination), minioiam.Options{
		Rename: o.Rename, Prefix: o.Prefix, MovedFrom: o.MovedFrom,
		Keep:      time.Duration(cmp.Or(o.KeepDays, importer.DefaultKeepDays)) * 24 * time.Hour,
		Providers: func(context.Context) (*minioiam.Providers, error) { return providers() },
	})
	if export == nil {
		return part, nil
	}
	go providers() // MinIO is slow to respond, so it is asked while the buckets are planned
	return identityPart{part, o.signOnFile}, &part.Totals
}

func (o *importFlags) checkSignOnFile() error {
	if o.signOnFile == "" {
		return nil
	}
	if o.iamFile == "" {
		return errors.New("--sign-on-file needs --iam FILE")
	}
	if _, err := os.Lstat(o.signOnFile); err == nil { // it could be gateway.toml
		return fmt.Errorf("--sign-on-file: %s exists: delete it, or name a new file", o.signOnFile)
	}
	return nil
}

// identityPart also writes the settings for single sign-on.
type identityPart struct {
	*minioiam.Part
	signOnFile string
}

func (i identityPart) Apply(ctx context.Context, p *importplan.Plan) error {
	switch {
	case i.signOnFile == "":
	case i.SignOn == "":
		p.Report(importer.Note, "", "--sign-on-file", "there are no settings for single sign-on, so it is not written")
	case !p.DryRun:
		if err := ashlar.WriteFile(i.signOnFile, []byte(i.SignOn), 0o644); err != nil {
			return fmt.Errorf("--sign-on-file: %w", err)
		}
	}
	return i.Part.Apply(ctx, p)
}
