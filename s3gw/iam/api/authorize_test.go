package api

import (
	"context"
	"errors"
	"testing"

	"ashlar"
	"ashlar/daemon/meta"
	"ashlar/daemon/meta/metatest"
	"ashlar/s3gw/iam"
	"ashlar/s3gw/iam/directory"
)

// failingOnce fails the next read with err.
type failingOnce struct {
	meta.Store
	err error
}

func (f *failingOnce) Get(ctx context.Context, shard ashlar.ShardID, key []byte) (meta.Row, error) {
	if err := f.err; err != nil {
		f.err = nil
		return meta.Row{}, err
	}
	return f.Store.Get(ctx, shard, key)
}

// A denial can depend on the path of a user, which only its row has.
func TestNothingIsAllowedOnAnUnreadableSubject(t *testing.T) {
	h, rows := start(t), &failingOnce{Store: metatest.NewModel()}
	h.directory = directory.New(rows, h.directory.Static, directory.Options{})
	h.must(t, h.root(t), "CreateUser", "UserName", "boss", "Path", "/admins/")
	ann := h.user(t, "ann", `{"Statement":[{"Effect":"Allow","Action":"*","Resource":"*"},{"Effect":"Deny","Action":"*","Resource":"arn:aws:iam::*:user/admins/*"}]}`)
	away := errors.New("no leader")
	rows.err = away
	if _, err := h.ask(t, ann, "CreateAccessKey", "UserName", "boss"); !errors.Is(err, away) {
		t.Errorf("got %v, want %v", err, away)
	}
}

func TestConditionKeysOfAnAction(t *testing.T) {
	const boundary = "arn:aws:iam::aws:policy/AmazonS3FullAccess"
	for key, value := range map[string]string{"iam:PermissionsBoundary": boundary, "aws:username": "ann", "aws:ResourceAccount": iam.RootID} {
		for required, code := range map[string]string{value: "OK", "another": "AccessDenied"} {
			h := start(t)
			ann := h.user(t, "ann", `{"Statement":{"Effect":"Allow","Action":"iam:CreateUser","Resource":"*","Condition":{"StringEquals":{"`+key+`":"`+required+`"}}}}`)
			if _, err := h.ask(t, ann, "CreateUser", "UserName", "bob", "PermissionsBoundary", boundary); codeOf(err) != code {
				t.Errorf("%s must be %s: %v, want %s", key, required, err, code)
			}
		}
	}
}
