"""Uses the bucket "boto" as an application would. The arguments are a large file and the bucket's directory in the mount."""
import filecmp, io, os, sys, urllib.request
import boto3
from botocore.config import Config
from botocore.exceptions import ClientError

big, directory = sys.argv[1:]
s3 = boto3.client("s3", config=Config(signature_version="s3v4"))
bucket = {"Bucket": "boto"}
s3.create_bucket(**bucket)


def read(key, **more):
    return s3.get_object(**bucket, Key=key, **more)["Body"].read()


def error_of(call, **arguments):
    try:
        call(**bucket, **arguments)
    except ClientError as error:
        return error.response["Error"]["Code"]


for algorithm in ["CRC32", "SHA1", "SHA256"]:
    s3.upload_file(big, "boto", algorithm, ExtraArgs={"ChecksumAlgorithm": algorithm})
    assert filecmp.cmp(big, f"{directory}/{algorithm}", shallow=False)
    assert read(algorithm, ChecksumMode="ENABLED") == open(big, "rb").read()
s3.copy({**bucket, "Key": "CRC32"}, "boto", "copy")
s3.download_file("boto", "copy", big + ".boto")
assert filecmp.cmp(big, big + ".boto", shallow=False)

s3.upload_fileobj(io.BytesIO(b"text"), "boto", "a/b c+d", ExtraArgs={"ContentType": "text/plain", "Metadata": {"colour": "red"}})
head = s3.head_object(**bucket, Key="a/b c+d")
assert (head["ContentType"], head["Metadata"]) == ("text/plain", {"colour": "red"})
assert os.getxattr(f"{directory}/a/b c+d", "user.s3.meta.colour") == b"red"
assert read("a/b c+d", Range="bytes=1-2") == b"ex"
assert error_of(s3.put_object, Key="a/b c+d", Body=b"other", IfNoneMatch="*") == "PreconditionFailed"
assert urllib.request.urlopen(s3.generate_presigned_url("get_object", {**bucket, "Key": "a/b c+d"})).read() == b"text"

keys = sorted(["odd/a", "odd/a/b", "odd//c", "odd/../d", "odd/\u00e9 %41&", "odd/" + "x" * 300], key=str.encode)
for key in keys:
    s3.put_object(**bucket, Key=key, Body=key.encode())
pages = s3.get_paginator("list_objects_v2").paginate(**bucket, Prefix="odd/", PaginationConfig={"PageSize": 2})
assert [entry["Key"] for page in pages for entry in page["Contents"]] == keys
assert [read(key).decode() for key in keys] == keys

boto3.resource("s3").Bucket("boto").objects.all().delete()
s3.delete_bucket(**bucket)
assert not os.path.exists(directory)
print("finished")
