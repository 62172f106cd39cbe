buckets:
  plain:
  copy: {versioning: true}
  archive:
    object-lock: true
    retention: {mode: governance, days: 30}
    encryption: {block-sse-c: true}
    ownership: ObjectWriter
    website: {redirect-all: {host: example.org, protocol: https}}
  logs:
    policy: |
      {"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Principal": {"Service": "logging.s3.amazonaws.com"},
        "Action": "s3:PutObject", "Resource": "arn:aws:s3:::logs/*"}]}
  photos:
    tags: {team: café, year: 2026, code: 007, public: no}
    quota: {bytes: 10GB, objects: 1000}
    ack: all
    compression: on
    class: STANDARD
    reads: follower,stale
    policy: public-read
    cors: [{origins: "*", methods: [GET, PUT], headers: "*", expose: ETag, max-age-seconds: 0}]
    website:
      index: index.html
      redirects: [{if-prefix: old/, prefix: ""}, {host: example.org, status: 302}]
    lifecycle:
      - {prefix: "<tmp> & /", expire-days: 7, abort-uploads-days: 1}
      - {id: large, disabled: true, tags: {a: b}, larger-than: 0, smaller-than: 1MiB, expire-date: 2135-01-31}
      - {expire-noncurrent-days: 30, keep-noncurrent: 2, expire-delete-markers: true}
    logging: {bucket: logs, prefix: photos/}
    notifications: [{target: "arn:ashlar:sqs::dev:webhook", events: "s3:ObjectCreated:*", suffix: .jpg}]
    replication: [{destination: "arn:aws:s3:::copy", tags: {keep: "yes"}, existing-objects: false}]
policies:
  listing:
    path: /team/
    document: &listing
      Version: 2012-10-17
      Statement:
        - Effect: Allow
          Action: s3:ListBucket
          Resource: "*"
          Condition: {NumericLessThanIfExists: {s3:max-keys: 9007199254740993}}
groups:
  readers: &reading
    policies: [listing, AmazonS3ReadOnlyAccess]
    buckets: {logs: read}
users:
  ann:
    <<: *reading
    path: /staff/
    groups: readers
    boundary: AmazonS3FullAccess
    inline-policies: {own: *listing}
    keys: [{id: ann/1, secret-env: ANN, disabled: true, expires: 2135-01-31T12:00:00+01:00, policy: *listing}]
  app:
    buckets: {plain: read-write, logs: read}
    keys: [{id-env: APP, secret-env: APP}]
