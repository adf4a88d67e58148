"""The time-series client of redis-py, against the node whose port is the argument."""

import sys

import redis

ts = redis.Redis(host="127.0.0.1", port=int(sys.argv[1]), decode_responses=True).ts()
assert ts.create("py:raw", retention_msecs=900, labels={"by": "py"}, duplicate_policy="sum")
assert ts.create("py:max")
assert ts.createrule("py:raw", "py:max", "max", 10)
assert ts.madd([("py:raw", 1, 0.25), ("py:raw", 1, 0.25), ("py:raw", 12, 4)]) == [1, 1, 12]
assert ts.incrby("py:raw", 2, timestamp=13) == 13
assert ts.get("py:max") == (0, 0.5)
assert ts.revrange("py:raw", "-", "+", aggregation_type="avg", bucket_size_msec=10) == [(10, 5), (0, 0.5)]
assert ts.mrange(0, 5, ["by=py"], with_labels=True) == [{"py:raw": [{"by": "py"}, [(1, 0.5)]]}]
assert ts.mget(["by=py"]) == [{"py:raw": [{}, 13, 6]}]
assert ts.queryindex(["by=py"]) == ["py:raw"]
info = ts.info("py:raw")
assert (info.total_samples, info.retention_msecs, info.rules) == (3, 900, [["py:max", 10, "MAX", 0]])
assert ts.delete("py:raw", 0, 12) == 2
assert ts.deleterule("py:raw", "py:max")
