"""Checks of S3 Inventory with boto3, run by clients (inventory.go); prints as boto3_checks.py does."""
import csv
import gzip
import hashlib
import json
import sys
import time
import urllib.parse
from typing import Any

import boto3

ENDPOINT, SOURCE, TARGET = sys.argv[1:4]
KEYS = ["-1", "=1+1", "a b/c+d", 'quote",x', "ümlaut/日本語"]
WAIT_SECONDS = 180
s3 = boto3.client("s3", endpoint_url=ENDPOINT)


def equal(got: object, want: object) -> None:
    if got != want:
        raise AssertionError(f"{got!r}, want {want!r}")


def keys_of(bucket: str, prefix: str = "") -> list[str]:
    return [o["Key"] for o in s3.list_objects_v2(Bucket=bucket, Prefix=prefix).get("Contents", [])]


def read(key: str) -> bytes:
    return bytes(s3.get_object(Bucket=TARGET, Key=key)["Body"].read())


def configuration(form: str) -> dict[str, Any]:
    return {"Id": form, "IsEnabled": True, "IncludedObjectVersions": "Current", "Schedule": {"Frequency": "Daily"},
            "OptionalFields": ["ETag", "Size"],
            "Destination": {"S3BucketDestination": {"Bucket": f"arn:aws:s3:::{TARGET}", "Format": form}}}


def configure() -> None:
    for key in KEYS:
        s3.put_object(Bucket=SOURCE, Key=key, Body=b"abc")
    s3.put_bucket_policy(Bucket=TARGET, Policy=json.dumps({"Version": "2012-10-17", "Statement": [{
        "Effect": "Allow", "Principal": {"Service": "s3.amazonaws.com"}, "Action": "s3:PutObject",
        "Resource": f"arn:aws:s3:::{TARGET}/*", "Condition": {"ArnLike": {"aws:SourceArn": f"arn:aws:s3:::{SOURCE}"}}}]}))
    configs = [configuration("CSV"), configuration("Parquet")]
    for config in configs:
        s3.put_bucket_inventory_configuration(Bucket=SOURCE, Id=config["Id"], InventoryConfiguration=config)
        equal(s3.get_bucket_inventory_configuration(Bucket=SOURCE, Id=config["Id"])["InventoryConfiguration"], config)
    equal(s3.list_bucket_inventory_configurations(Bucket=SOURCE)["InventoryConfigurationList"], configs)


def report(form: str) -> tuple[str, bytes]:
    """Waits for a report, verifies its manifest, and returns its schema and its one data file."""
    s3.get_bucket_inventory_configuration(Bucket=SOURCE, Id=form)
    deadline = time.monotonic() + WAIT_SECONDS
    while not (sums := [k for k in keys_of(TARGET, f"{SOURCE}/{form}/") if k.endswith("/manifest.checksum")]):
        if time.monotonic() > deadline:
            raise TimeoutError(f"no report within {WAIT_SECONDS} s")
        time.sleep(0.5)
    text = read(sums[0].removesuffix("checksum") + "json")
    equal(read(sums[0]).decode(), hashlib.md5(text).hexdigest())
    manifest = json.loads(text)
    equal((manifest["sourceBucket"], manifest["fileFormat"]), (SOURCE, form))
    (file,) = manifest["files"]
    data = read(file["key"])
    equal((file["size"], file["MD5checksum"]), (len(data), hashlib.md5(data).hexdigest()))
    return manifest["fileSchema"], data


def read_csv() -> None:
    schema, data = report("CSV")
    equal(schema, "Bucket, Key, Size, ETag")
    rows = csv.reader(gzip.decompress(data).decode().splitlines())
    equal(sorted([b, urllib.parse.unquote_plus(k), *rest] for b, k, *rest in rows),
          [[SOURCE, key, "3", hashlib.md5(b"abc").hexdigest()] for key in KEYS])


def read_parquet() -> None:
    schema, data = report("Parquet")
    equal(schema, "message s3.inventory {  required binary bucket (STRING);  required binary key (STRING);"
                  "  optional int64 size;  optional binary e_tag (STRING);}")
    equal(data[:4] + data[-4:], b"PAR1PAR1")


def delete() -> None:
    for form in ("CSV", "Parquet"):
        s3.delete_bucket_inventory_configuration(Bucket=SOURCE, Id=form)
    equal(s3.list_bucket_inventory_configurations(Bucket=SOURCE).get("InventoryConfigurationList", []), [])


def main() -> None:
    try:
        for bucket in (SOURCE, TARGET):
            s3.create_bucket(Bucket=bucket)
        for name, check in (("is configured", configure), ("as CSV", read_csv), ("as Parquet", read_parquet), ("is deleted", delete)):
            try:
                check()
                print(f"ok inventory {name}")
            except Exception as e:  # the next check goes on
                print(f"FAILED inventory {name}\t{e!r}")
        print("finished")
    finally:
        for bucket in (SOURCE, TARGET):
            for key in keys_of(bucket):
                s3.delete_object(Bucket=bucket, Key=key)
            s3.delete_bucket(Bucket=bucket)


main()
