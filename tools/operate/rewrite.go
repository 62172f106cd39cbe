package operate

import (
	"cmp"
	"context"
	"fmt"
	"io"

	"ashlar/placement/topology"
	"ashlar/s3gw/rewrite"
	"ashlar/s3gw/store"
)

// The questions about storage classes.
const (
	RewritePlan   = "rewrite plan"   // the response is a rewrite.Plan
	RewriteApply  = "rewrite apply"  // PLAN; the response is a rewrite.Report
	RewriteStatus = "rewrite status" // the response is a rewrite.Report, or null
	BucketClass   = "bucket class"   // BUCKET, and a class to change it
)

func (c *Cluster) rewrite(ctx context.Context, question string, args []string) (any, error) {
	s := c.openStore(store.Options{})
	defer s.Close()
	job := &rewrite.Cluster{Store: s, Meta: c.Meta, Maps: c.Maps}
	switch question {
	case RewritePlan:
		return job.Plan(ctx)
	case RewriteApply:
		if err := job.Apply(ctx, args[0]); err != nil {
			return nil, err
		}
	}
	return job.Report(ctx)
}

// DefaultClass is the response to BucketClass.
type DefaultClass struct {
	Bucket string `json:"bucket"`
	Class  string `json:"class"`
}

// class changes the bucket's storage class if args say so, and returns the current one.
func (c *Cluster) class(ctx context.Context, args []string) (*DefaultClass, error) {
	s := c.openStore(store.Options{})
	defer s.Close()
	if len(args) == 2 {
		if err := s.SetDefaultClass(ctx, args[0], args[1]); err != nil {
			return nil, err
		}
	}
	a, err := s.Access(ctx, args[0])
	if err != nil {
		return nil, err
	}
	return &DefaultClass{args[0], cmp.Or(a.DefaultClass(), topology.Standard)}, nil
}

// Render prints it for people.
func (d *DefaultClass) Render(w io.Writer) error {
	_, err := fmt.Fprintf(w, "%s: %s. New objects get this storage class unless they name another.\n", d.Bucket, d.Class)
	return err
}
