"""Objects by the real boto3. Run by `file_clients.rs`, with the nodes and a key for S3 in the environment."""

import io
import os
import urllib.request

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError

nodes = os.environ["NODES"].split(",")
config = Config(s3={"addressing_style": "path"}, retries={"max_attempts": 5, "mode": "standard"})


def client(node):
    return boto3.client("s3", endpoint_url=f"{node}/storage/v1/s3", region_name="us-east-1", config=config)


one, other = client(nodes[1]), client(nodes[2])

assert one.get_object(Bucket="shared", Key="js/ä b+c.txt")["Body"].read() == b"from javascript"
assert one.get_object(Bucket="shared", Key="tus/small.txt")["Body"].read() == b"hello"

one.put_object(Bucket="shared", Key="py/small.txt", Body=b"from python", ChecksumAlgorithm="SHA256")
assert other.get_object(Bucket="shared", Key="py/small.txt")["Body"].read() == b"from python"
# Signed by the second version, which is the default of boto3 for URLs.
signed = other.generate_presigned_url("get_object", {"Bucket": "shared", "Key": "js/ä b+c.txt"}, 60)
assert urllib.request.urlopen(signed).read() == b"from javascript", signed

# That version does not sign these parameters, so they must not change what a URL does.
target = {"Bucket": "shared", "Key": "py/signed"}
signed = other.generate_presigned_url("put_object", target, 60)
urllib.request.urlopen(urllib.request.Request(f"{signed}&x-amz-copy-source=shared/py/small.txt", method="PUT"))
assert one.get_object(**target)["Body"].read() == b""
upload = {**target, "UploadId": one.create_multipart_upload(**target)["UploadId"]}
signed = other.generate_presigned_url("abort_multipart_upload", upload, 60)
urllib.request.urlopen(urllib.request.Request(f"{signed}&x-id=DeleteObject", method="DELETE"))
assert one.head_object(**target)["ContentLength"] == 0
one.delete_object(**target)

large = bytes(range(256)) * 4 * 9_000
one.upload_fileobj(io.BytesIO(large), "shared", "py/large")
back = io.BytesIO()
other.download_fileobj("shared", "py/large", back)
assert back.getvalue() == large

pages = one.get_paginator("list_objects").paginate(Bucket="shared", Prefix="py/", PaginationConfig={"PageSize": 1})
assert [found["Key"] for page in pages for found in page["Contents"]] == ["py/large", "py/small.txt"]

one.create_bucket(Bucket="of-python")
assert {"shared", "of-python"} <= {bucket["Name"] for bucket in other.list_buckets()["Buckets"]}
other.put_object(Bucket="of-python", Key="a", Body=b"")
try:
    one.delete_bucket(Bucket="of-python")
    raise AssertionError("a bucket with an object was deleted")
except ClientError as error:
    assert error.response["Error"]["Code"] == "BucketNotEmpty", error

# Uploads that have not ended, page by page; two of them are of one object.
begun = [one.create_multipart_upload(Bucket="of-python", Key=key) for key in ["a/b", "a/b", "c"]]
pages = other.get_paginator("list_multipart_uploads").paginate(Bucket="of-python", PaginationConfig={"PageSize": 1})
listed = [(found["Key"], found["UploadId"]) for page in pages for found in page["Uploads"]]
assert sorted(listed) == sorted((made["Key"], made["UploadId"]) for made in begun), listed
folders = other.list_multipart_uploads(Bucket="of-python", Delimiter="/")
assert [found["Prefix"] for found in folders["CommonPrefixes"]] == ["a/"], folders
assert [found["Key"] for found in folders["Uploads"]] == ["c"], folders
for key, upload in listed:
    one.abort_multipart_upload(Bucket="of-python", Key=key, UploadId=upload)

# As scripts empty a bucket, whether or not it has versions.
versions = one.list_object_versions(Bucket="of-python")["Versions"]
assert [(found["Key"], found["VersionId"], found["IsLatest"]) for found in versions] == [("a", "null", True)], versions
resource = boto3.resource("s3", endpoint_url=f"{nodes[2]}/storage/v1/s3", region_name="us-east-1", config=config)
resource.Bucket("of-python").object_versions.delete()
one.delete_bucket(Bucket="of-python")
