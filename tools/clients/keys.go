package main

import (
	"context"

	"ashlar/tools/identity"
)

// withBucketKey runs the checks of a client with the permissions that `ashlar key create --bucket` gives an
// application. Only the requests that manage buckets use the administrator's key.
func (s *suite) withBucketKey(checks func(*suite)) {
	users := &identity.Client{URL: s.endpoint, Region: "us-east-1", AccessKey: s.adminKey, SecretKey: s.adminSecret}
	user := "clients-" + s.client + "-" + s.id
	defer func() { _, _ = users.DeleteUser(context.WithoutCancel(s.ctx), user, true) }() // it may not exist
	var made *identity.Key
	_, err := users.CreateUser(s.ctx, identity.NewUser{Name: user})
	for _, bucket := range []string{s.bucket("b"), s.bucket("v")} {
		if err == nil {
			err = users.Do(s.ctx, "PutUserPolicy", nil, "UserName", user, "PolicyName", bucket, "PolicyDocument", identity.BucketAccess{Bucket: bucket}.Document())
		}
	}
	if err == nil {
		made, err = users.CreateKey(s.ctx, user)
	}
	s.check("gets a key for its buckets", err)
	if err != nil {
		return
	}
	s.accessKey, s.secretKey = made.ID, made.Secret
	defer func() { s.accessKey, s.secretKey = s.adminKey, s.adminSecret }()
	checks(s)
}

// asAdmin returns a suite that runs clients with the administrator's key. Report its results to s.
func (s *suite) asAdmin() *suite {
	admin := *s
	admin.accessKey, admin.secretKey = s.adminKey, s.adminSecret
	return &admin
}
