package policy

import "strings"

// evaluatedActions are those that the gateway evaluates policies for. The gateway's tests compare the
// list.
const evaluatedActions = `
	s3:AbortMultipartUpload s3:BypassGovernanceRetention s3:CreateBucket s3:DeleteBucket s3:DeleteBucketPolicy
	s3:DeleteBucketWebsite s3:DeleteObject s3:DeleteObjectTagging s3:DeleteObjectVersion s3:DeleteObjectVersionTagging
	s3:GetAccelerateConfiguration s3:GetAnalyticsConfiguration s3:GetBucketAbac s3:GetBucketAcl s3:GetBucketCORS
	s3:GetBucketLocation s3:GetBucketLogging s3:GetBucketNotification s3:GetBucketObjectLockConfiguration
	s3:GetBucketOwnershipControls s3:GetBucketPolicy s3:GetBucketPolicyStatus s3:GetBucketPublicAccessBlock
	s3:GetBucketRequestPayment s3:GetBucketTagging s3:GetBucketVersioning s3:GetBucketWebsite s3:GetEncryptionConfiguration
	s3:GetIntelligentTieringConfiguration s3:GetInventoryConfiguration s3:GetLifecycleConfiguration s3:GetMetricsConfiguration
	s3:GetObject s3:GetObjectAcl s3:GetObjectAttributes s3:GetObjectLegalHold s3:GetObjectRetention s3:GetObjectTagging
	s3:GetObjectVersion s3:GetObjectVersionAcl s3:GetObjectVersionAttributes s3:GetObjectVersionTagging
	s3:GetReplicationConfiguration s3:ListAllMyBuckets s3:ListBucket s3:ListBucketMultipartUploads s3:ListBucketVersions
	s3:ListMultipartUploadParts s3:ListTagsForResource s3:PutAnalyticsConfiguration s3:PutBucketAbac s3:PutBucketAcl
	s3:PutBucketCORS s3:PutBucketLogging s3:PutBucketNotification s3:PutBucketObjectLockConfiguration
	s3:PutBucketOwnershipControls s3:PutBucketPolicy s3:PutBucketPublicAccessBlock s3:PutBucketRequestPayment s3:PutBucketTagging
	s3:PutBucketVersioning s3:PutBucketWebsite s3:PutEncryptionConfiguration s3:PutIntelligentTieringConfiguration
	s3:PutInventoryConfiguration s3:PutLifecycleConfiguration s3:PutMetricsConfiguration s3:PutObject s3:PutObjectAcl
	s3:PutObjectLegalHold s3:PutObjectRetention s3:PutObjectTagging s3:PutObjectVersionAcl s3:PutObjectVersionTagging
	s3:PutReplicationConfiguration s3:ReplicateDelete s3:ReplicateObject s3:TagResource s3:UntagResource
	s3:ForceDeleteBucket s3:ListenBucketNotification
	ashlar:GetAuditLog ashlar:ManageAuditLog
	ashlar:GetBucketChanges ashlar:SetBucketChanges
	ashlar:SearchBucket ashlar:SetBucketSearch
	ashlar:GetBucketReads ashlar:PutBucketReads ashlar:TraceRequests ashlar:ViewConsole ashlar:SetBucketQuota
	ashlar:GetReplicationStatus ashlar:VerifyReplication
	ashlar:ListAccounts ashlar:ManageAccounts ashlar:GetUsage ashlar:GetSiteStatus ashlar:ManageSites
	iam:AddClientIDToOpenIDConnectProvider iam:AddUserToGroup iam:AttachGroupPolicy iam:AttachRolePolicy iam:AttachUserPolicy
	iam:CreateAccessKey iam:CreateGroup iam:CreateOpenIDConnectProvider iam:CreatePolicy iam:CreatePolicyVersion iam:CreateRole
	iam:CreateUser iam:DeleteAccessKey iam:DeleteGroup iam:DeleteGroupPolicy iam:DeleteOpenIDConnectProvider iam:DeletePolicy
	iam:DeletePolicyVersion iam:DeleteRole iam:DeleteRolePermissionsBoundary iam:DeleteRolePolicy iam:DeleteUser
	iam:DeleteUserPermissionsBoundary iam:DeleteUserPolicy iam:DetachGroupPolicy iam:DetachRolePolicy iam:DetachUserPolicy
	iam:GetGroup iam:GetGroupPolicy iam:GetOpenIDConnectProvider iam:GetPolicy iam:GetPolicyVersion iam:GetRole iam:GetRolePolicy
	iam:GetUser iam:GetUserPolicy iam:ListAccessKeys iam:ListAttachedGroupPolicies iam:ListAttachedRolePolicies
	iam:ListAttachedUserPolicies iam:ListGroupPolicies iam:ListGroups iam:ListGroupsForUser iam:ListInstanceProfilesForRole
	iam:ListOpenIDConnectProviders iam:ListPolicies iam:ListPolicyVersions iam:ListRolePolicies iam:ListRoles iam:ListUserPolicies
	iam:ListUsers iam:PutGroupPolicy iam:PutRolePermissionsBoundary iam:PutRolePolicy iam:PutUserPermissionsBoundary
	iam:PutUserPolicy iam:RemoveClientIDFromOpenIDConnectProvider iam:RemoveUserFromGroup iam:SetDefaultPolicyVersion
	iam:ImportAccessKey iam:UpdateOpenIDConnectProviderThumbprint
	iam:UpdateAccessKey iam:UpdateAssumeRolePolicy iam:UpdateGroup iam:UpdateRole iam:UpdateUser
	sts:AssumeRole sts:AssumeRoleWithWebIdentity sts:AssumeRoleWithLDAPIdentity sts:GetCallerIdentity sts:GetSessionToken`

// otherActions are the remaining actions of S3 on AWS. They allow and deny nothing here.
const otherActions = `
	s3:AssociateAccessGrantsIdentityCenter s3:CreateAccessGrant s3:CreateAccessGrantsInstance s3:CreateAccessGrantsLocation
	s3:CreateAccessPoint s3:CreateAccessPointForObjectLambda s3:CreateBucketMetadataTableConfiguration s3:CreateJob
	s3:CreateMultiRegionAccessPoint s3:CreateSession s3:CreateStorageLensGroup s3:DeleteAccessGrant s3:DeleteAccessGrantsInstance
	s3:DeleteAccessGrantsInstanceResourcePolicy s3:DeleteAccessGrantsLocation s3:DeleteAccessPoint
	s3:DeleteAccessPointForObjectLambda s3:DeleteAccessPointPolicy s3:DeleteAccessPointPolicyForObjectLambda
	s3:DeleteBucketMetadataTableConfiguration s3:DeleteBucketOwnershipControls s3:DeleteBucketPublicAccessBlock
	s3:DeleteJobTagging s3:DeleteMultiRegionAccessPoint s3:DeleteObjectAnnotation s3:DeleteObjectVersionAnnotation
	s3:DeleteStorageLensConfiguration s3:DeleteStorageLensConfigurationTagging s3:DeleteStorageLensGroup s3:DescribeJob
	s3:DescribeMultiRegionAccessPointOperation s3:DissociateAccessGrantsIdentityCenter s3:GetAccessGrant
	s3:GetAccessGrantsInstance s3:GetAccessGrantsInstanceForPrefix s3:GetAccessGrantsInstanceResourcePolicy
	s3:GetAccessGrantsLocation s3:GetAccessPoint s3:GetAccessPointConfigurationForObjectLambda s3:GetAccessPointForObjectLambda
	s3:GetAccessPointPolicy s3:GetAccessPointPolicyForObjectLambda s3:GetAccessPointPolicyStatus
	s3:GetAccessPointPolicyStatusForObjectLambda s3:GetAccountPublicAccessBlock s3:GetBucketMetadataTableConfiguration
	s3:GetDataAccess s3:GetJobTagging s3:GetMultiRegionAccessPoint s3:GetMultiRegionAccessPointPolicy
	s3:GetMultiRegionAccessPointPolicyStatus s3:GetMultiRegionAccessPointRoutes s3:GetObjectAnnotation s3:GetObjectTorrent
	s3:GetObjectVersionAnnotation s3:GetObjectVersionAnnotationForReplication s3:GetObjectVersionForReplication
	s3:GetObjectVersionTorrent s3:GetStorageLensConfiguration s3:GetStorageLensConfigurationTagging s3:GetStorageLensDashboard
	s3:GetStorageLensGroup s3:InitiateReplication s3:ListAccessGrants s3:ListAccessGrantsInstances s3:ListAccessGrantsLocations
	s3:ListAccessPoints s3:ListAccessPointsForObjectLambda s3:ListCallerAccessGrants s3:ListJobs s3:ListMultiRegionAccessPoints
	s3:ListObjectAnnotations s3:ListObjectVersionAnnotations s3:ListStorageLensConfigurations s3:ListStorageLensGroups
	s3:ObjectOwnerOverrideToBucketOwner s3:PauseReplication s3:PutAccelerateConfiguration s3:PutAccessGrantsInstanceResourcePolicy
	s3:PutAccessPointConfigurationForObjectLambda s3:PutAccessPointPolicy s3:PutAccessPointPolicyForObjectLambda
	s3:PutAccessPointPublicAccessBlock s3:PutAccountPublicAccessBlock s3:PutJobTagging s3:PutMultiRegionAccessPointPolicy
	s3:PutObjectAnnotation s3:PutObjectVersionAnnotation s3:PutStorageLensConfiguration s3:PutStorageLensConfigurationTagging
	s3:ReplicateObjectAnnotation s3:ReplicateTags s3:RestoreObject
	s3:SubmitMultiRegionAccessPointRoutes s3:UpdateAccessGrantsLocation s3:UpdateBucketMetadataInventoryTableConfiguration
	s3:UpdateBucketMetadataJournalTableConfiguration s3:UpdateJobPriority s3:UpdateJobStatus s3:UpdateObjectEncryption
	s3:UpdateStorageLensGroup`

var evaluated, others = words(evaluatedActions), words(otherActions)

// knownAction reports whether a pattern matches any action of S3. An unknown action is a typing error, and
// a denial that silently lacks the intended action leaves access open.
func knownAction(name string) bool {
	low := lower(name)
	if !strings.ContainsAny(low, "*?") {
		return evaluated[low] || others[low]
	}
	p, _ := parsePattern(low, true, nil) // without variables it is always one
	return matchesAny(&p, evaluated) || matchesAny(&p, others)
}

var notOfBuckets = words(`ashlar:TraceRequests ashlar:ViewConsole ashlar:SetBucketQuota ashlar:GetSiteStatus ashlar:ManageSites
	ashlar:ListAccounts ashlar:ManageAccounts ashlar:GetUsage ashlar:GetAuditLog ashlar:ManageAuditLog`)

// bucketAction reports whether a pattern matches one of our own actions on a bucket.
func bucketAction(name string) bool {
	p, _ := parsePattern(lower(name), true, nil)
	for action := range evaluated {
		if p.match(action, nil) && !notOfBuckets[action] {
			return true
		}
	}
	return false
}

func matchesAny(p *pattern, names map[string]bool) bool {
	for name := range names {
		if p.match(name, nil) {
			return true
		}
	}
	return false
}
