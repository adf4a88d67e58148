;; The inner loops of this folder. After a change, run `node scripts/build-kernels.js`.
;;
;; Arrays are passed as addresses. A point is an array of f32 whose length is a multiple of 64, and $bytes is its size.
;; A function with a second result stores it as an f64 at address 0. Every processor computes the same bits.
(module
  (memory (export "memory") 96 96)

  ;; Converts f32 to f64. It may convert up to three elements too many.
  (func (export "widen") (param $from i32) (param $to i32) (param $count i32)
    (loop $elements
      (v128.store (local.get $to) (f64x2.promote_low_f32x4 (v128.load64_zero (local.get $from))))
      (v128.store offset=16 (local.get $to) (f64x2.promote_low_f32x4 (v128.load64_zero offset=8 (local.get $from))))
      (local.set $from (i32.add (local.get $from) (i32.const 16)))
      (local.set $to (i32.add (local.get $to) (i32.const 32)))
      (br_if $elements (i32.gt_s (local.tee $count (i32.sub (local.get $count) (i32.const 4))) (i32.const 0)))))

  (func $sumOfDoubles (param $low v128) (param $high v128) (result f64)
    (f64.add (f64x2.extract_lane 0 (local.get $low)) (f64x2.extract_lane 1 (local.get $low)))
    (f64.add (f64x2.extract_lane 0 (local.get $high)))
    (f64.add (f64x2.extract_lane 1 (local.get $high))))

  ;; Returns the squared distance of two arrays, which consist of groups of four f64.
  (func (export "squaredDistance") (param $a i32) (param $b i32) (param $groups i32) (result f64)
    (local $low v128) (local $high v128) (local $d v128)
    (loop $elements
      (local.set $d (f64x2.sub (v128.load (local.get $a)) (v128.load (local.get $b))))
      (local.set $low (f64x2.add (local.get $low) (f64x2.mul (local.get $d) (local.get $d))))
      (local.set $d (f64x2.sub (v128.load offset=16 (local.get $a)) (v128.load offset=16 (local.get $b))))
      (local.set $high (f64x2.add (local.get $high) (f64x2.mul (local.get $d) (local.get $d))))
      (local.set $a (i32.add (local.get $a) (i32.const 32)))
      (local.set $b (i32.add (local.get $b) (i32.const 32)))
      (br_if $elements (local.tee $groups (i32.sub (local.get $groups) (i32.const 1)))))
    (call $sumOfDoubles (local.get $low) (local.get $high)))

  ;; Returns the inner product of two such arrays. The second result is the squared length of $b.
  (func (export "innerProduct") (param $a i32) (param $b i32) (param $groups i32) (result f64)
    (local $low v128) (local $high v128) (local $lowSquares v128) (local $highSquares v128) (local $x v128)
    (loop $elements
      (local.set $x (v128.load (local.get $b)))
      (local.set $low (f64x2.add (local.get $low) (f64x2.mul (local.get $x) (v128.load (local.get $a)))))
      (local.set $lowSquares (f64x2.add (local.get $lowSquares) (f64x2.mul (local.get $x) (local.get $x))))
      (local.set $x (v128.load offset=16 (local.get $b)))
      (local.set $high (f64x2.add (local.get $high) (f64x2.mul (local.get $x) (v128.load offset=16 (local.get $a)))))
      (local.set $highSquares (f64x2.add (local.get $highSquares) (f64x2.mul (local.get $x) (local.get $x))))
      (local.set $a (i32.add (local.get $a) (i32.const 32)))
      (local.set $b (i32.add (local.get $b) (i32.const 32)))
      (br_if $elements (local.tee $groups (i32.sub (local.get $groups) (i32.const 1)))))
    (f64.store (i32.const 0) (call $sumOfDoubles (local.get $lowSquares) (local.get $highSquares)))
    (call $sumOfDoubles (local.get $low) (local.get $high)))

  ;; One pass of the rotation. It pairs element i of both halves, negates the first at random, turns the pair by
  ;; 45 degrees, and stores it as the elements 2i and 2i + 1. The signs come from linear congruential generators.
  (func (export "mix") (param $from i32) (param $to i32) (param $bytes i32) (param $seed i32)
    (local $half i32) (local $random v128) (local $a v128) (local $b v128) (local $sum v128) (local $difference v128)
    (local.set $half (i32.shr_u (local.get $bytes) (i32.const 1)))
    (local.set $random
      (i32x4.mul (i32x4.splat (local.get $seed)) (v128.const i32x4 0x9e3779b1 0x85ebca77 0xc2b2ae3d 0x27d4eb2f)))
    (loop $pairs
      (local.set $random
        (i32x4.add (i32x4.mul (local.get $random) (i32x4.splat (i32.const 1664525))) (i32x4.splat (i32.const 1013904223))))
      (local.set $a
        (v128.xor (v128.load (local.get $from)) (v128.and (local.get $random) (i32x4.splat (i32.const 0x80000000)))))
      (local.set $b (v128.load (i32.add (local.get $from) (local.get $half))))
      (local.set $sum (f32x4.mul (f32x4.add (local.get $a) (local.get $b)) (f32x4.splat (f32.const 0.70710678))))
      (local.set $difference (f32x4.mul (f32x4.sub (local.get $a) (local.get $b)) (f32x4.splat (f32.const 0.70710678))))
      (v128.store (local.get $to)
        (i8x16.shuffle 0 1 2 3 16 17 18 19 4 5 6 7 20 21 22 23 (local.get $sum) (local.get $difference)))
      (v128.store offset=16 (local.get $to)
        (i8x16.shuffle 8 9 10 11 24 25 26 27 12 13 14 15 28 29 30 31 (local.get $sum) (local.get $difference)))
      (local.set $from (i32.add (local.get $from) (i32.const 16)))
      (local.set $to (i32.add (local.get $to) (i32.const 32)))
      (br_if $pairs (local.tee $bytes (i32.sub (local.get $bytes) (i32.const 32))))))

  (func $sumOfFloats (param $x v128) (result f32)
    (f32.add
      (f32.add (f32x4.extract_lane 0 (local.get $x)) (f32x4.extract_lane 1 (local.get $x)))
      (f32.add (f32x4.extract_lane 2 (local.get $x)) (f32x4.extract_lane 3 (local.get $x)))))

  ;; Stores the squared distances between a point and $count others, as f32.
  (func (export "distances") (param $point i32) (param $others i32) (param $bytes i32) (param $count i32) (param $to i32)
    (local $at i32) (local $end i32) (local $sum v128) (local $a v128) (local $b v128) (local $c v128) (local $d v128)
    (local.set $end (i32.add (local.get $point) (local.get $bytes)))
    (loop $points
      (local.set $at (local.get $point))
      (local.set $sum (v128.const i32x4 0 0 0 0))
      (loop $elements
        (local.set $a (f32x4.sub (v128.load (local.get $at)) (v128.load (local.get $others))))
        (local.set $b (f32x4.sub (v128.load offset=16 (local.get $at)) (v128.load offset=16 (local.get $others))))
        (local.set $c (f32x4.sub (v128.load offset=32 (local.get $at)) (v128.load offset=32 (local.get $others))))
        (local.set $d (f32x4.sub (v128.load offset=48 (local.get $at)) (v128.load offset=48 (local.get $others))))
        (local.set $a (f32x4.add (f32x4.mul (local.get $a) (local.get $a)) (f32x4.mul (local.get $b) (local.get $b))))
        (local.set $c (f32x4.add (f32x4.mul (local.get $c) (local.get $c)) (f32x4.mul (local.get $d) (local.get $d))))
        (local.set $sum (f32x4.add (local.get $sum) (f32x4.add (local.get $a) (local.get $c))))
        (local.set $others (i32.add (local.get $others) (i32.const 64)))
        (br_if $elements (i32.lt_u (local.tee $at (i32.add (local.get $at) (i32.const 64))) (local.get $end))))
      (f32.store (local.get $to) (call $sumOfFloats (local.get $sum)))
      (local.set $to (i32.add (local.get $to) (i32.const 4)))
      (br_if $points (local.tee $count (i32.sub (local.get $count) (i32.const 1))))))

  ;; Subtracts $weight times another point from a point, and returns its new squared length.
  (func (export "subtract") (param $point i32) (param $other i32) (param $bytes i32) (param $weight f32) (result f32)
    (local $x v128) (local $squares v128)
    (loop $elements
      (local.set $x
        (f32x4.sub (v128.load (local.get $point)) (f32x4.mul (v128.load (local.get $other)) (f32x4.splat (local.get $weight)))))
      (v128.store (local.get $point) (local.get $x))
      (local.set $squares (f32x4.add (local.get $squares) (f32x4.mul (local.get $x) (local.get $x))))
      (local.set $point (i32.add (local.get $point) (i32.const 16)))
      (local.set $other (i32.add (local.get $other) (i32.const 16)))
      (br_if $elements (local.tee $bytes (i32.sub (local.get $bytes) (i32.const 16)))))
    (call $sumOfFloats (local.get $squares)))

  ;; Rounds each element x of a point to the level floor(x * $scale) + 8, limited to 0..15. For every 64 elements it
  ;; stores four words, the bit planes: the first has the highest bit of each level, and the last the lowest.
  (func (export "toPlanes") (param $point i32) (param $bytes i32) (param $scale f32) (param $to i32)
    (local $by v128) (local $levels v128)
    ;; The level becomes the upper half of a byte, so that narrowing limits it.
    (local.set $by (f32x4.splat (f32.mul (local.get $scale) (f32.const 16))))
    (loop $elements
      (i8x16.narrow_i16x8_s
        (i16x8.narrow_i32x4_s
          (i32x4.trunc_sat_f32x4_s (f32x4.floor (f32x4.mul (v128.load (local.get $point)) (local.get $by))))
          (i32x4.trunc_sat_f32x4_s (f32x4.floor (f32x4.mul (v128.load offset=16 (local.get $point)) (local.get $by)))))
        (i16x8.narrow_i32x4_s
          (i32x4.trunc_sat_f32x4_s (f32x4.floor (f32x4.mul (v128.load offset=32 (local.get $point)) (local.get $by))))
          (i32x4.trunc_sat_f32x4_s (f32x4.floor (f32x4.mul (v128.load offset=48 (local.get $point)) (local.get $by))))))
      (local.set $levels)
      (i32.store16 (local.get $to) (i8x16.bitmask (v128.not (local.get $levels))))
      (i32.store16 offset=8 (local.get $to) (i8x16.bitmask (i16x8.shl (local.get $levels) (i32.const 1))))
      (i32.store16 offset=16 (local.get $to) (i8x16.bitmask (i16x8.shl (local.get $levels) (i32.const 2))))
      (i32.store16 offset=24 (local.get $to) (i8x16.bitmask (i16x8.shl (local.get $levels) (i32.const 3))))
      (local.set $point (i32.add (local.get $point) (i32.const 64)))
      (local.set $bytes (i32.sub (local.get $bytes) (i32.const 64)))
      ;; Once the four words are full, continue behind the last.
      (local.set $to
        (i32.add (local.get $to) (select (i32.const 2) (i32.const 26) (i32.and (local.get $bytes) (i32.const 255)))))
      (br_if $elements (local.get $bytes))))

  ;; Stores the places of those of $count ids that are in a bitset. Returns where they end.
  (func (export "select") (param $ids i32) (param $count i32) (param $bits i32) (param $to i32) (result i32)
    (local $place i32) (local $id i32)
    (loop $eachId
      (local.set $id (i32.load (i32.add (local.get $ids) (i32.shl (local.get $place) (i32.const 2)))))
      (i32.load8_u (i32.add (local.get $bits) (i32.shr_u (local.get $id) (i32.const 3))))
      (i32.shr_u (i32.and (local.get $id) (i32.const 7)))
      (if (i32.and (i32.const 1))
        (then
          (i32.store (local.get $to) (local.get $place))
          (local.set $to (i32.add (local.get $to) (i32.const 4)))))
      (br_if $eachId (i32.lt_u (local.tee $place (i32.add (local.get $place) (i32.const 1))) (local.get $count))))
    (local.get $to))

  ;; Takes the places of $count codes (codes.ts). A code's mismatches are its Hamming distances to the four planes, with
  ;; the weights 8, 4, 2 and 1. Its value is $perOffset * offset + factor * ($perFactor + $perMismatch * mismatches).
  ;; Unless that exceeds $limit, the place and the value are stored as two f64. Returns where they end.
  (func (export "estimate")
    (param $planes i32) (param $words i32) (param $codes i32) (param $places i32) (param $count i32) (param $to i32)
    (param $perOffset f64) (param $perFactor f64) (param $perMismatch f64) (param $limit f64) (result i32)
    (local $at i32) (local $end i32) (local $codeBytes i32) (local $code i32) (local $bits i32)
    (local $word i64) (local $sum i64) (local $value f64)
    (local.set $end (i32.add (local.get $planes) (i32.shl (local.get $words) (i32.const 5))))
    (local.set $codeBytes (i32.add (i32.const 8) (i32.shl (local.get $words) (i32.const 3))))
    (loop $eachCode
      (local.set $code (i32.add (local.get $codes) (i32.mul (i32.load (local.get $places)) (local.get $codeBytes))))
      (local.set $bits (i32.add (local.get $code) (i32.const 8)))
      (local.set $at (local.get $planes))
      (local.set $sum (i64.const 0))
      (loop $eachWord
        (local.set $word (i64.load (local.get $bits)))
        (i64.shl (i64.popcnt (i64.xor (local.get $word) (i64.load (local.get $at)))) (i64.const 3))
        (i64.add (i64.shl (i64.popcnt (i64.xor (local.get $word) (i64.load offset=8 (local.get $at)))) (i64.const 2)))
        (i64.add (i64.shl (i64.popcnt (i64.xor (local.get $word) (i64.load offset=16 (local.get $at)))) (i64.const 1)))
        (i64.add (i64.popcnt (i64.xor (local.get $word) (i64.load offset=24 (local.get $at)))))
        (local.set $sum (i64.add (local.get $sum)))
        (local.set $bits (i32.add (local.get $bits) (i32.const 8)))
        (br_if $eachWord (i32.lt_u (local.tee $at (i32.add (local.get $at) (i32.const 32))) (local.get $end))))
      (f64.add (local.get $perFactor) (f64.mul (local.get $perMismatch) (f64.convert_i64_s (local.get $sum))))
      (f64.mul (f64.promote_f32 (f32.load offset=4 (local.get $code))))
      (f64.add (f64.mul (local.get $perOffset) (f64.promote_f32 (f32.load (local.get $code)))))
      (local.set $value)
      (if (i32.eqz (f64.gt (local.get $value) (local.get $limit)))
        (then
          (f64.store (local.get $to) (f64.convert_i32_s (i32.load (local.get $places))))
          (f64.store offset=8 (local.get $to) (local.get $value))
          (local.set $to (i32.add (local.get $to) (i32.const 16)))))
      (local.set $places (i32.add (local.get $places) (i32.const 4)))
      (br_if $eachCode (local.tee $count (i32.sub (local.get $count) (i32.const 1)))))
    (local.get $to)))
