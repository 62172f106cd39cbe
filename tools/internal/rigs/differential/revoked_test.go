//go:build integration

package differential

import "testing"

func TestAnImportBringsNoRevokedKeyBack(t *testing.T) {
	t.Parallel()
	s, m := twoBuckets(t)
	s.wantLines(m.files(), identityRun{})
	s.administer("DeleteAccessKey", "UserName", "ann", "AccessKeyId", "app")
	s.administer("ImportAccessKey", "UserName", "bob", "AccessKeyId", "bob", "SecretAccessKey", "set at the destination", "Replace", "true")
	for _, run := range []identityRun{{}, final} {
		s.wantLines(m.files(), run, "changed access key app", "changed access key bob")
		s.wantAccess("ann:one")
	}
	var bob struct {
		Status  string `xml:"ListAccessKeysResult>AccessKey>Status"`
		Matches bool   `xml:"ListAccessKeysResult>SecretMatches"`
	}
	must(t, s.iam().Do(t.Context(), "ListAccessKeys", &bob, "UserName", "bob", "AccessKeyId", "bob", "SecretAccessKey", "set at the destination"))
	if bob.Status != "Active" || !bob.Matches {
		t.Errorf("the key with the new secret is %+v", bob)
	}
}
