"""Measures hnswlib on one thread for search-vectors.ts. It takes a task as JSON, and prints its results as JSON."""

import json
import sys
import time

import hnswlib
import numpy

task = json.loads(sys.argv[1])
rows = numpy.memmap(task["file"], dtype="float32", mode="r").reshape(-1, task["dimensions"])
vectors, queries = rows[: task["count"]], rows[task["count"] :]

# These are Redis's defaults.
index = hnswlib.Index(space="cosine", dim=task["dimensions"])
index.init_index(max_elements=len(vectors), M=16, ef_construction=200)
index.set_num_threads(1)
began = time.process_time()
index.add_items(vectors)
build_seconds = time.process_time() - began


def search(case):
    index.set_ef(case["effort"])
    percent = case["percent"]
    passes = None if percent == 100 else lambda number: number % 100 < percent
    began = time.process_time()
    found, _ = index.knn_query(queries, k=task["nearest"], filter=passes)
    return {"found": found.tolist(), "cpuMs": 1000 * (time.process_time() - began) / len(queries)}


print(json.dumps({"buildSeconds": build_seconds, "cases": [search(case) for case in task["cases"]]}))
