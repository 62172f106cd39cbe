package main

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"ashlar/tools/internal/cli/connect"
	"ashlar/tools/internal/cli/exit"
	"ashlar/tools/internal/container"
	"ashlar/tools/internal/minioimage/miniomc"
	"ashlar/tools/internal/minioimage/minioserver"
	"ashlar/tools/internal/minioimage/minioshell"
)

// asMinIO returns the command line if it is meant for a program of MinIO's image, and nil otherwise.
func asMinIO(args []string) []string {
	switch {
	case len(args) == 0:
	case minioshell.Has(args[0]):
		return args
	case minioserver.IsCommand(args[1:]):
		return append([]string{"minio"}, args[1:]...)
	case len(args) == 1 || !inImageForMinIO():
	case miniomc.IsCommand(minioshell.Call{Args: args, Environ: os.Environ()}): // the entry point of mc's image is mc
		return append([]string{"mc"}, args[1:]...)
	case minioshell.Has(args[1]) || filepath.IsAbs(args[1]): // that of Bitnami's images runs any program
		return append([]string{"env"}, args[1:]...)
	}
	return nil
}

func inImageForMinIO() bool {
	target, _ := os.Readlink("/usr/bin/mc")
	return target == "ashlar"
}

// isClientContainer reports whether the container has run mc against another one, and now only stays up. It
// has the image's health check too, for which `docker compose up --wait` waits.
func isClientContainer() bool {
	return lacksStoreInImageForMinIO() && container.IsIdle() && miniomc.HasRemoteAlias(minioshell.Call{Environ: os.Environ(), Dir: "/"})
}

func lacksStoreInImageForMinIO() bool { return inImageForMinIO() && !container.HasStore() }

func runAsMinIO(ctx context.Context, args []string) error {
	dir, err := os.Getwd()
	if err != nil {
		return err
	}
	call := minioshell.Call{Args: args, Environ: os.Environ(), Dir: dir, In: os.Stdin, Out: os.Stdout, Err: os.Stderr}
	programs := minioshell.Programs{
		Version:  versionLine(),
		HasStore: container.HasStore,
		MarkIdle: container.MarkIdle,
		Serve: func(ctx context.Context, call minioshell.Call) error {
			if !container.IsChild() {
				return container.RunChild(ctx, append([]string{"minio"}, call.Args[1:]...), call.Environ, call.Dir)
			}
			limitContainerHeap()
			c := thisContainer(&cobra.Command{})
			c.MinIOArgs, c.Environ = call.Args[1:], call.Environ
			return exit.ByKind(c.Serve(ctx))
		},
		Health: func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, healthTimeout)
			defer cancel()
			_, err := containerHealth(ctx)
			return exit.With(exit.Failed, err)
		},
		Writable: func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, healthTimeout)
			defer cancel()
			st, err := connect.Target{}.Status(ctx)
			if err == nil && st.Worst.Unwritable > 0 {
				err = errors.New("too few disks are online for writes: see `ashlar status`")
			}
			return exit.With(exit.Failed, err)
		},
	}
	return programs.Run(ctx, call)
}
