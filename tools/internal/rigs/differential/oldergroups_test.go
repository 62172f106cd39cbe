//go:build integration

package differential

import (
	"testing"

	"ashlar/tools/identity"
)

// An older release has imported a group with a member that this export lacks. The export's group of that name allows more.
func TestMemberOfUnknownSourceGainsNothingThroughItsGroup(t *testing.T) {
	t.Parallel()
	s, m := twoBuckets(t)
	s.administer("CreatePolicy", "PolicyName", "two", "Path", "/minio/", "PolicyDocument", jsonOf(policyOf(rule("Allow", "s3:*", "two"))))
	s.administer("CreateGroup", "GroupName", "staff", "Path", "/minio/")
	_, err := s.iam().Attach(t.Context(), "two", identity.Whom{Group: "staff"}, false)
	must(t, err)
	for _, name := range []string{"ann", "own"} {
		s.administer("CreateUser", "UserName", name, "Path", "/minio/")
		_, err = s.iam().ImportKey(t.Context(), name, identity.ImportedKey{ID: name, Secret: secretOf(name), Origin: "minio"})
		must(t, err)
	}
	s.administer("AddUserToGroup", "GroupName", "staff", "UserName", "own")
	_, err = s.applyRun(s.save(s.zipOf(m.files())), identityRun{})
	must(t, err)
	s.wantAccess("ann:one app:one bob:one bob:two own:two")
}
