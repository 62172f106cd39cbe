package provision

import (
	"fmt"
	"testing"

	"ashlar/tools/internal/provision/iamsync"
	"ashlar/tools/signed"
)

func (s *site) signs(id, variable string) bool {
	_, err := s.as(id, getenv(variable)).send(s.t.Context(), signed.Call{Method: "GET", Bucket: "own"})
	return err == nil
}

func TestARevokedKeyDoesNotReturn(t *testing.T) {
	const file = "{buckets: {own: {}, %s: {}}, users: {app: {buckets: {own: read}, keys: [{id: app, secret-env: %s, disabled: false}, {id: %[1]s, secret-env: OTHER}]}}}"
	for name, calls := range map[string][][]string{
		"deleted":     {{"DeleteAccessKey", "AccessKeyId", "app"}},
		"deactivated": {{"UpdateAccessKey", "AccessKeyId", "app", "Status", "Inactive"}},
		"replaced":    {{"ImportAccessKey", "AccessKeyId", "app", "SecretAccessKey", getenv("HAND"), "Replace", "true"}},
		"with its user": {{"DeleteAccessKey", "AccessKeyId", "app"}, {"DeleteAccessKey", "AccessKeyId", "first"},
			{"DeleteUserPolicy", "PolicyName", grantsPolicy}, {"DeleteUser"}},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			s.apply(load(t, fmt.Sprintf(file, "first", "LEAKED")))
			for _, call := range calls {
				must(t, iamsync.NewClient(s.Gateway).Do(t.Context(), call[0], &struct{}{}, append(call[1:], "UserName", "app")...))
			}
			f := load(t, fmt.Sprintf(file, "second", "LEAKED"))
			_, err := f.Diff(t.Context(), s.Cluster)
			wantError(t, err, "access key app of app")
			for range 2 {
				_, err = f.Apply(t.Context(), s.Cluster)
				wantError(t, err, "access key app of app")
				if Transient(err) {
					t.Error("a container would try again and again")
				}
			}
			if s.signs("app", "LEAKED") || !s.signs("second", "OTHER") || s.signs("app", "HAND") != (name == "replaced") {
				t.Error("want the revoked secret rejected, and the rest of the file applied")
			}
			s.apply(load(t, fmt.Sprintf(file, "second", "NEW")))
			if _, err = f.Apply(t.Context(), s.Cluster); err == nil || !s.signs("app", "NEW") {
				t.Errorf("the earlier file is applied again: %v", err)
			}
		})
	}
}

func TestAFileCanDisableAndMoveItsKey(t *testing.T) {
	s := newSite(t)
	const has = "buckets: {own: read}, keys: {id: app, secret-env: KEY"
	for _, c := range []struct {
		users string
		works bool
	}{
		{"ann: {" + has + "}}", true},
		{"ann: {" + has + ", disabled: true}}", false},
		{"ann: {" + has + ", disabled: false}}", true},
		{"ann: {keys: {id: app, remove: true}}, bob: {" + has + "}}", true},
		{"bob: {remove: true}, eve: {" + has + "}}", true},
		{"eve: {remove: true}", false},
	} {
		s.apply(load(t, "{buckets: {own: {}}, users: {"+c.users+"}}"))
		if s.signs("app", "KEY") != c.works {
			t.Errorf("%s: want that the key works: %t", c.users, c.works)
		}
	}
	_, err := load(t, "{users: {eve: {"+has+"}}}}").Apply(t.Context(), s.Cluster)
	wantError(t, err, "stays revoked")
}

func TestAChangeThatIsNotSavedHoldsUpNoRevocation(t *testing.T) {
	s := newSite(t)
	s.apply(load(t, `{buckets: {own: {policy: public-read}, pub: {policy: public-read}}, users: {
  ann: {buckets: {own: read}, keys: [{id: ann1, secret-env: KEY}, {id: ann2, secret-env: KEY}]},
  bob: {buckets: {own: read}, keys: {id: bob, secret-env: KEY}}}}`))
	f := load(t, "{buckets: {own: {policy: {}}, pub: {policy: {}}}, users: {ann: {remove: true}, bob: {remove: true}}}")
	s.meta.unsaved.Store(true)
	result, err := f.Apply(t.Context(), s.Cluster)
	s.meta.unsaved.Store(false)
	if codeOf(err) != "ChangeNotSaved" || Transient(err) || len(result.Changes) != 4 {
		t.Errorf("got %v, after these changes:\n%s", err, lines(result))
	}
	if left := s.apply(f); left != "" {
		t.Errorf("these changes were left out:\n%s", left)
	}
}
