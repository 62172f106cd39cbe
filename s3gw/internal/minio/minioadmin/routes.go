package minioadmin

import (
	"fmt"
	"net/http"
	"regexp"

	"ashlar/s3gw/s3"
)

// Route is one kind of request.
type Route struct {
	Name, Method string
	// Path follows /minio/admin/v3/.
	Path    string
	HasBody bool
	// action is MinIO's permission, without "admin:".
	action                               string
	sealedBody, sealsResponse, noContent bool
	// serve returns what becomes the response's JSON, or nil.
	serve func(*call) (any, error)
}

// Routes is the entire surface of the package. Tests of the gateway walk it.
var Routes = []Route{
	{Name: "ServerInfo", Method: "GET", Path: "info", action: "ServerInfo", serve: serverInfo},
	{Name: "GetBucketQuota", Method: "GET", Path: "get-bucket-quota", action: "GetBucketQuota", serve: getQuota},
	{Name: "SetBucketQuota", Method: "PUT", Path: "set-bucket-quota", action: "SetBucketQuota", HasBody: true, serve: setQuota},

	{Name: "AddUser", Method: "PUT", Path: "add-user", action: "CreateUser", HasBody: true, sealedBody: true, serve: addUser},
	{Name: "ListUsers", Method: "GET", Path: "list-users", action: "ListUsers", sealsResponse: true, serve: listUsers},
	{Name: "GetUser", Method: "GET", Path: "user-info", action: "GetUser", serve: getUser},
	{Name: "SetUserStatus", Method: "PUT", Path: "set-user-status", action: "EnableUser", serve: setUserStatus},

	{Name: "UpdateGroupMembers", Method: "PUT", Path: "update-group-members", action: "AddUserToGroup", HasBody: true, serve: updateGroupMembers},
	{Name: "ListGroups", Method: "GET", Path: "groups", action: "ListGroups", serve: listGroups},
	{Name: "GetGroup", Method: "GET", Path: "group", action: "GetGroup", serve: getGroup},
	{Name: "SetGroupStatus", Method: "PUT", Path: "set-group-status", action: "EnableGroup", serve: setGroupStatus},

	{Name: "AddPolicy", Method: "PUT", Path: "add-canned-policy", action: "CreatePolicy", HasBody: true, serve: addPolicy},
	{Name: "ListPolicies", Method: "GET", Path: "list-canned-policies", action: "ListUserPolicies", serve: listPolicies},
	{Name: "GetPolicy", Method: "GET", Path: "info-canned-policy", action: "GetPolicy", serve: getPolicy},
	{Name: "AttachPolicy", Method: "POST", Path: "idp/builtin/policy/attach", action: "UpdatePolicyAssociation", HasBody: true, sealedBody: true, sealsResponse: true, serve: attachPolicies},
	{Name: "ListPolicyEntities", Method: "GET", Path: "idp/builtin/policy-entities", action: "ListUserPolicies", sealsResponse: true, serve: listPolicyEntities},
	{Name: "DetachPolicy", Method: "POST", Path: "idp/builtin/policy/detach", action: "UpdatePolicyAssociation", HasBody: true, sealedBody: true, sealsResponse: true, serve: detachPolicies},
	{Name: "SetPolicy", Method: "PUT", Path: "set-user-or-group-policy", action: "AttachUserOrGroupPolicy", serve: setPolicies},

	{Name: "AddServiceAccount", Method: "PUT", Path: "add-service-account", action: "CreateServiceAccount", HasBody: true, sealedBody: true, sealsResponse: true, serve: addAccount},
	{Name: "ListServiceAccounts", Method: "GET", Path: "list-service-accounts", action: "ListServiceAccounts", sealsResponse: true, serve: listAccounts},
	{Name: "ListAccessKeys", Method: "GET", Path: "list-access-keys-bulk", action: "ListServiceAccounts", sealsResponse: true, serve: listAccessKeys},
	{Name: "GetServiceAccount", Method: "GET", Path: "info-service-account", action: "ListServiceAccounts", sealsResponse: true, serve: getAccount},
	{Name: "GetAccessKey", Method: "GET", Path: "info-access-key", action: "ListServiceAccounts", sealsResponse: true, serve: getAccessKey},
	{Name: "UpdateServiceAccount", Method: "POST", Path: "update-service-account", action: "UpdateServiceAccount", HasBody: true, sealedBody: true, noContent: true, serve: updateAccount},

	{Name: "DeleteServiceAccount", Method: "DELETE", Path: "delete-service-account", action: "RemoveServiceAccount", noContent: true, serve: deleteAccount},
	{Name: "RemoveUser", Method: "DELETE", Path: "remove-user", action: "DeleteUser", serve: removeUser},
	{Name: "RemovePolicy", Method: "DELETE", Path: "remove-canned-policy", action: "DeletePolicy", serve: removePolicy},
}

// Changes reports whether the route belongs in the audit log. A new one counts by its method.
func (r *Route) Changes() bool { return r.Method != http.MethodGet }

// AuditAction names the route in the audit log.
func (r *Route) AuditAction() string { return "admin:" + r.Name }

var adminPath = regexp.MustCompile(`^/minio/admin/(v[0-9]+)/(.*)$`)

// IsPath reports whether an escaped path belongs to the admin API, in any version.
func IsPath(path string) bool { return adminPath.MatchString(path) }

// Find returns the route for a path of which IsPath holds.
func Find(method, path string) (*Route, error) {
	parts := adminPath.FindStringSubmatch(path)
	if parts[1] != "v3" {
		return nil, errVersion
	}
	for i := range Routes {
		if r := &Routes[i]; r.Method == method && r.Path == parts[2] {
			return r, nil
		}
	}
	return nil, s3.E(s3.NotImplemented, fmt.Sprintf("The admin request %.80q is not supported by Ashlar. "+
		"mc can manage users, groups, policies, access keys and quotas; for the rest, see `ashlar help`", parts[2]))
}
