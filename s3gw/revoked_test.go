package s3gw

import "testing"

// A container's script runs again at each start.
func TestAScriptOfMCBringsNoRevokedKeyBack(t *testing.T) {
	const addAnn, other = "add-user?accessKey=ann", sealed + `{"secretKey":"another secret"}`
	for name, revoke := range map[string][3]string{
		"another secret": {"PUT", addAnn, other},
		"disabled":       {"PUT", "set-user-status?accessKey=ann&status=disabled", ""},
		"removed":        {"DELETE", "remove-user?accessKey=ann", ""},
	} {
		w, _ := minioTown(t)
		w.fill(t, rootOfHome)
		ann := w.mcUser(t, "ann", "readwrite")
		w.mcAccount(t, rootOfHome, "ann", "key", "").has(t, 200)
		w.mc(t, rootOfHome, "DELETE", "delete-service-account?accessKey=key", "").has(t, 204)
		w.mcAccount(t, rootOfHome, "ann", "key", "").has(t, 400, "AccessKeyRevoked")

		w.mc(t, rootOfHome, revoke[0], revoke[1], revoke[2]).has(t, 200)
		w.mc(t, rootOfHome, "PUT", addAnn, sealed+`{"secretKey":"`+mcSecret+`"}`).has(t, 400, "AccessKeyRevoked")
		for _, who := range []credential{ann, mcKey("key")} {
			if a := w.as(t, who, "GET", "/bucket/key", ""); a.status != 403 {
				t.Errorf("%s: %s gets %d", name, who.key, a.status)
			}
		}
		w.mc(t, rootOfHome, "PUT", addAnn, other).has(t, 200)
	}
}
