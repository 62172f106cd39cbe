buckets:
  archive:
    block-public-access: true
    encryption:
      block-sse-c: true
    object-lock: true
    ownership: ObjectWriter
    retention:
      days: 30
      mode: GOVERNANCE
    versioning: true
    website:
      redirect-all:
        host: example.org
        protocol: https
  copy:
    block-public-access: true
    ownership: BucketOwnerEnforced
    versioning: true
  logs:
    block-public-access: true
    ownership: BucketOwnerEnforced
    policy:
      Statement:
        - Action: s3:PutObject
          Effect: Allow
          Principal:
            Service: logging.s3.amazonaws.com
          Resource: arn:aws:s3:::logs/*
      Version: "2012-10-17"
  photos:
    ack: all
    block-public-access:
      - BlockPublicAcls
      - IgnorePublicAcls
    compression: true
    cors:
      - expose:
          - ETag
        headers:
          - '*'
        max-age-seconds: 0
        methods:
          - GET
          - PUT
        origins:
          - '*'
    lifecycle:
      - abort-uploads-days: 1
        expire-days: 7
        id: rule-1
        prefix: <tmp> & /
      - disabled: true
        expire-date: "2135-01-31T00:00:00Z"
        id: large
        larger-than: "0"
        smaller-than: 1MiB
        tags:
          a: b
      - expire-delete-markers: true
        expire-noncurrent-days: 30
        id: rule-3
        keep-noncurrent: 2
    logging:
      bucket: logs
      prefix: photos/
    notifications:
      - events:
          - s3:ObjectCreated:*
        id: rule-1
        suffix: .jpg
        target: arn:ashlar:sqs::dev:webhook
    ownership: BucketOwnerEnforced
    policy:
      Statement:
        - Action: s3:GetObject
          Effect: Allow
          Principal: '*'
          Resource: arn:aws:s3:::photos/*
      Version: "2012-10-17"
    quota:
      bytes: 10GB
      objects: 1000
    reads: follower,stale
    replication:
      - destination: arn:aws:s3:::copy
        existing-objects: false
        id: rule-1
        tags:
          keep: "yes"
    tags:
      code: "007"
      public: "no"
      team: café
      year: "2026"
    versioning: true
    website:
      index: index.html
      redirects:
        - if-prefix: old/
          prefix: ""
        - host: example.org
          status: 302
  plain:
    block-public-access: true
    ownership: BucketOwnerEnforced
groups:
  readers:
    buckets:
      logs: read
    policies:
      - AmazonS3ReadOnlyAccess
      - listing
policies:
  listing:
    document: '{"Statement":[{"Action":"s3:ListBucket","Condition":{"NumericLessThanIfExists":{"s3:max-keys":9007199254740993}},"Effect":"Allow","Resource":"*"}],"Version":"2012-10-17"}'
    path: /team/
users:
  ann:
    boundary: AmazonS3FullAccess
    buckets:
      logs: read
    groups:
      - readers
    inline-policies:
      own: '{"Statement":[{"Action":"s3:ListBucket","Condition":{"NumericLessThanIfExists":{"s3:max-keys":9007199254740993}},"Effect":"Allow","Resource":"*"}],"Version":"2012-10-17"}'
    keys:
      - disabled: true
        expires: "2135-01-31T11:00:00Z"
        id: ann/1
        policy: '{"Statement":[{"Action":"s3:ListBucket","Condition":{"NumericLessThanIfExists":{"s3:max-keys":9007199254740993}},"Effect":"Allow","Resource":"*"}],"Version":"2012-10-17"}'
        secret-file: secrets/ann%2F1
    path: /staff/
    policies:
      - AmazonS3ReadOnlyAccess
      - listing
  app:
    buckets:
      logs: read
      plain: read-write
    keys:
      - id: value-of-APP
        secret-file: secrets/value-of-APP
