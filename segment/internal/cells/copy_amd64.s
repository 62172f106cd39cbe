#include "go_asm.h"
#include "textflag.h"

#define CODED const_codedCell
#define PLAIN (const_DataBytes/const_Batch)

// How far ahead cache lines are requested. A prefetch beyond a buffer does not fault.
#define AHEAD 512

#define PREFETCH(cell) \
	PREFETCHT0 (cell*CODED+AHEAD)(SI); \
	PREFETCHT0 (cell*PLAIN+AHEAD)(DI)

// STEP sums and copies 16 bytes of one cell.
#define STEP(cell, off, sum) \
	CRC32Q (cell*CODED+off)(SI), sum;   \
	CRC32Q (cell*CODED+off+8)(SI), sum; \
	MOVOU  (cell*CODED+off)(SI), X0;    \
	MOVOU  X0, (cell*PLAIN+off)(DI)

#define STEPS(off) \
	STEP(0, off, R8); \
	STEP(1, off, R9); \
	STEP(2, off, R10)

// func copySSE42(dst *[DataBytes]byte, coded *[CodedBytes]byte, r *[Batch]Remainder)
TEXT ·copySSE42(SB), NOSPLIT, $0-24
	MOVQ dst+0(FP), DI
	MOVQ coded+8(FP), SI
	MOVQ r+16(FP), AX
	XORL R8, R8
	XORL R9, R9
	XORL R10, R10
	MOVQ $(PLAIN/64), CX

line:
	PREFETCH(0)
	PREFETCH(1)
	PREFETCH(2)
	STEPS(0)
	STEPS(16)
	STEPS(32)
	STEPS(48)
	ADDQ $64, SI
	ADDQ $64, DI
	DECQ CX
	JNZ  line

	MOVL R8, 0(AX)
	MOVL R9, 4(AX)
	MOVL R10, 8(AX)
	RET
