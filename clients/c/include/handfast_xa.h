/*
 * The types and constants of X/Open XA, for a program that calls handfast_xa_switch itself. With a transaction monitor,
 * include its xa.h in place of this file.
 */
#ifndef HANDFAST_XA_H
#define HANDFAST_XA_H

#include "handfast.h"

#ifndef XIDDATASIZE

#define XIDDATASIZE 128
#define MAXGTRIDSIZE 64
#define MAXBQUALSIZE 64
#define RMNAMESZ 32

/* data has the gtrid and then the bqual. The formatID -1 marks the null xid. */
typedef struct xid_t {
    long formatID;
    long gtrid_length;
    long bqual_length;
    char data[XIDDATASIZE];
} XID;

struct xa_switch_t {
    char name[RMNAMESZ];
    long flags;
    long version;
    int (*xa_open_entry)(char *info, int rmid, long flags);
    int (*xa_close_entry)(char *info, int rmid, long flags);
    int (*xa_start_entry)(XID *xid, int rmid, long flags);
    int (*xa_end_entry)(XID *xid, int rmid, long flags);
    int (*xa_rollback_entry)(XID *xid, int rmid, long flags);
    int (*xa_prepare_entry)(XID *xid, int rmid, long flags);
    int (*xa_commit_entry)(XID *xid, int rmid, long flags);
    int (*xa_recover_entry)(XID *xids, long count, int rmid, long flags);
    int (*xa_forget_entry)(XID *xid, int rmid, long flags);
    int (*xa_complete_entry)(int *handle, int *result, int rmid, long flags);
};

#define TMNOFLAGS 0L
#define TMMIGRATE (1L << 20)
#define TMJOIN (1L << 21)
#define TMENDRSCAN (1L << 23)
#define TMSTARTRSCAN (1L << 24)
#define TMSUSPEND (1L << 25)
#define TMSUCCESS (1L << 26)
#define TMRESUME (1L << 27)
#define TMNOWAIT (1L << 28)
#define TMFAIL (1L << 29)
#define TMONEPHASE (1L << 30)
#define TMASYNC (1L << 31)

/* The results that Handfast's switch returns. */
#define XA_OK 0
#define XA_RDONLY 3
#define XA_HEURRB 6
#define XA_HEURCOM 7
#define XA_RBBASE 100
#define XA_RBROLLBACK 100
#define XA_RBCOMMFAIL 101
#define XA_RBEND 107
#define XAER_ASYNC (-2)
#define XAER_NOTA (-4)
#define XAER_INVAL (-5)
#define XAER_PROTO (-6)
#define XAER_RMFAIL (-7)
#define XAER_DUPID (-8)

#endif
#endif
