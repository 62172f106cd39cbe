package main

import (
	"context"

	"ashlar/tools/identity"
	"ashlar/tools/internal/importer"
	"ashlar/tools/internal/minioiam"
)

const signatureAdvice = "MinIO accepts Signature Version 2, which git-annex and older clients use: " +
	"if you have such clients, set signature-v2 = true in gateway.toml"

func (o *importFlags) importIdentities(ctx context.Context, export *minioiam.Export, report func(importer.Notice)) (*minioiam.Totals, error) {
	to := &o.Destination
	client := &identity.Client{URL: to.Endpoint, Region: to.Region, AccessKey: to.AccessKey, SecretKey: to.SecretKey, Token: to.Token}
	opt := minioiam.Options{SourceKey: o.Source.AccessKey, DryRun: o.DryRun, Final: o.Final, AllowRemovals: o.AllowRemovals}
	users, err := export.Apply(ctx, client, opt, func(kind, item, reason string) {
		report(importer.Notice{Type: kind, Item: item, Reason: reason})
	})
	if err == nil {
		report(importer.Notice{Type: importer.Note, Item: "signatures", Reason: signatureAdvice})
	}
	return &users, err
}
