package policy

import "strings"

func words(s string) map[string]bool {
	m := map[string]bool{}
	for _, w := range strings.Fields(s) {
		m[strings.ToLower(w)] = true
	}
	return m
}

// keys are the condition keys for which some request has a value here. The tests of the
// gateway make such a request for each.
const keys = `
	aws:CurrentTime aws:EpochTime aws:FederatedProvider aws:MultiFactorAuthPresent aws:PrincipalAccount aws:PrincipalArn
	aws:PrincipalIsAWSService aws:PrincipalServiceName aws:PrincipalServiceNamesList aws:PrincipalType aws:Referer
	aws:RequestedRegion aws:ResourceAccount aws:SecureTransport aws:SourceAccount aws:SourceArn aws:SourceIp aws:TagKeys
	aws:TokenIssueTime aws:UserAgent aws:userid aws:username aws:ViaAWSService
	s3:authType s3:delimiter s3:if-match s3:if-none-match s3:locationconstraint s3:max-keys s3:object-lock-legal-hold
	s3:object-lock-mode s3:object-lock-remaining-retention-days s3:object-lock-retain-until-date s3:ObjectCreationOperation
	s3:prefix s3:RequestObjectTagKeys s3:ResourceAccount s3:signatureAge s3:signatureversion s3:TlsVersion s3:versionid
	s3:x-amz-acl s3:x-amz-content-sha256 s3:x-amz-copy-source s3:x-amz-grant-full-control s3:x-amz-grant-read
	s3:x-amz-grant-read-acp s3:x-amz-grant-write s3:x-amz-grant-write-acp s3:x-amz-metadata-directive
	s3:x-amz-object-ownership s3:x-amz-server-side-encryption s3:x-amz-server-side-encryption-aws-kms-key-id
	s3:x-amz-server-side-encryption-customer-algorithm s3:x-amz-storage-class s3:x-amz-website-redirect-location
	iam:PermissionsBoundary iam:PolicyARN sts:ExternalId sts:RoleSessionName`

// tagKeys are keys that end with the name of a tag, and have values here.
const tagKeys = `aws:RequestTag/ s3:ExistingObjectTag/ s3:RequestObjectTag/`

// Keys returns the condition keys that policies may use here, as AWS writes them. Those
// that end with a slash go on with the name of a tag.
func Keys() []string { return strings.Fields(keys + " " + tagKeys) }

// absentKeys are those that AWS has besides, and no request here: nothing comes through a
// VPC endpoint, an organization or an access point, and users have no tags and no second
// factor. Some are other services', and come with requests to S3.
const absentKeys = `
	aws:AssumedRoot aws:CalledVia aws:CalledViaAWSMCP aws:CalledViaFirst aws:CalledViaLast aws:ChatbotSourceArn
	aws:Ec2InstanceSourcePrivateIPv4 aws:Ec2InstanceSourceVpc aws:IsMcpServiceAction aws:MultiFactorAuthAge
	aws:PrincipalOrgID aws:PrincipalOrgMasterAccountId aws:PrincipalOrgPaths aws:ResourceOrgID aws:ResourceOrgPaths
	aws:SourceIdentity aws:SourceOrgID aws:SourceOrgPaths aws:SourceOwner aws:SourceVpc aws:SourceVpcArn aws:SourceVpce
	aws:ViaAWSMCPService aws:VpceAccount aws:VpceOrgID aws:VpceOrgPaths aws:VpcSourceIp
	codebuild:BuildArn codebuild:ProjectArn ec2:RoleDelivery ec2:SourceInstanceArn glue:CredentialIssuingService
	glue:RoleAssumedBy identitystore:UserId lambda:SourceFunctionArn ssm:SourceInstanceArn
	s3:AccessGrantScope s3:AccessGrantsInstanceArn s3:AccessGrantsLocationScope s3:AccessPointNetworkOrigin
	s3:annotation-prefix s3:DataAccessPointAccount s3:DataAccessPointArn s3:deliverySourceArn s3:destinationRegion
	s3:ExistingJobOperation s3:ExistingJobPriority s3:InventoryAccessibleOptionalFields s3:isReplicationPauseRequest
	s3:JobSuspendedCause s3:logType s3:max-annotation-results s3:RequestJobOperation s3:RequestJobPriority
	s3:x-amz-bucket-namespace s3:x-amz-object-annotation-directive s3:x-amz-object-if-match
	iam:AssociatedResourceArn iam:AWSServiceName iam:DelegationDuration iam:DelegationRequestOwner
	iam:FIDO-certification iam:FIDO-FIPS-140-2-certification iam:FIDO-FIPS-140-3-certification iam:NotificationChannel
	iam:OrganizationsPolicyId iam:PassedToService iam:RegisterSecurityKey iam:ServiceSpecificCredentialAgeDays
	iam:ServiceSpecificCredentialServiceName iam:TemplateArn
	sts:AWSServiceName sts:DurationSeconds sts:IdentityTokenAudience sts:RequestContextProviders sts:SigningAlgorithm
	sts:SourceIdentity sts:TaskPolicyArn sts:TransitiveTagKeys`

const absentTagKeys = `aws:PrincipalTag/ aws:ResourceTag/ iam:ResourceTag/ s3:AccessPointTag/ s3:BucketTag/ sts:RequestContext/`

var (
	answered, answeredTags = words(keys), words(tagKeys)
	absent, absentTags     = words(absentKeys), words(absentTagKeys)
)

// among looks for a key, given in lower case, in lists of names and of beginnings.
func among(key string, names, tags map[string]bool) bool {
	at := strings.IndexByte(key, '/') + 1
	return names[key] || at > 0 && at < len(key) && tags[key[:at]]
}

// knownKey reports whether there is a condition key of this name, here or on AWS.
func knownKey(name string) bool {
	low := lower(name)
	return among(low, answered, answeredTags) || among(low, absent, absentTags)
}

// own are the services whose keys are all known.
var own = words("aws s3 iam sts ashlar")

// foreignKey reports whether a key is another service's. No request to S3, IAM or STS
// ever has one, on AWS either.
func foreignKey(name string) bool {
	service, rest, ok := strings.Cut(lower(name), ":")
	return ok && rest != "" && !own[service] && isService(service) && !knownKey(name)
}

// isService reports whether a name, in lower case, can be one of a service.
func isService(name string) bool {
	return name != "" && strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789.-") == ""
}

// claimKey splits the key of a claim in a token: PROVIDER:claim, in lower case. What
// providers put into their tokens is theirs to say.
func claimKey(name string) (provider, claim string, ok bool) {
	low := lower(name)
	at := strings.LastIndexByte(low, ':')
	if at <= 0 || at == len(low)-1 {
		return "", "", false
	}
	service, _, _ := strings.Cut(low, ":")
	return low[:at], low[at+1:], !own[service]
}

// sessionClaims are those that a session keeps, for the policies of its role.
var sessionClaims = words("aud sub amr email preferred_username")
